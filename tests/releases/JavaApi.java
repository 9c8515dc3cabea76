import java.io.IOException;
import java.lang.reflect.Constructor;
import java.lang.reflect.Executable;
import java.lang.reflect.Field;
import java.lang.reflect.Member;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.lang.reflect.Type;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/**
 * Prints the public API of the Java package for java.rs: a subject, a tab and a fact. The argument
 * is the folder of the compiled classes, which must be on the class path too.
 *
 * <p>A new class, constructor or method only adds facts. Any other change removes one. That
 * includes a new constant of an enum or a new subclass of a sealed type, which break an exhaustive
 * switch, a new component of a record, which breaks its patterns, and a new abstract method of a
 * type that programs implement.
 */
final class JavaApi {
    private JavaApi() {}

    public static void main(String[] arguments) throws IOException, ClassNotFoundException {
        Path classes = Path.of(arguments[0]);
        try (Stream<Path> files = Files.walk(classes.resolve("billingd"))) {
            for (Path file : files.filter(Files::isRegularFile).toList()) {
                String path = classes.relativize(file).toString();
                Class<?> type = Class.forName(path.replaceAll("\\.class$", "").replace('/', '.'));
                if (isPublic(type)) {
                    printType(type);
                    printMembers(type);
                }
            }
        }
    }

    private static boolean isPublic(Class<?> type) {
        Class<?> outer = type.getEnclosingClass();
        return Modifier.isPublic(type.getModifiers()) && (outer == null || isPublic(outer));
    }

    private static boolean isVisible(Member member) {
        return (member.getModifiers() & (Modifier.PUBLIC | Modifier.PROTECTED)) != 0;
    }

    private static void print(Class<?> type, String fact) {
        System.out.println(type.getName() + "\t" + fact);
    }

    private static String listed(Stream<String> names) {
        return names.collect(Collectors.joining(", ", "(", ")"));
    }

    private static Stream<String> names(Type[] types) {
        return Arrays.stream(types).map(Type::getTypeName);
    }

    private static String parameters(Executable executable) {
        String types = listed(names(executable.getGenericParameterTypes()));
        return executable.isVarArgs() ? types + " with varargs" : types;
    }

    private static String signature(Executable executable) {
        Stream<String> thrown = names(executable.getGenericExceptionTypes()).sorted();
        return parameters(executable) + " throws " + listed(thrown);
    }

    private static void printType(Class<?> type) {
        int modifiers = type.getModifiers();
        print(type, type.isInterface() ? "interface" : "class");
        print(type, "type parameters " + listed(names(type.getTypeParameters())));
        printSupertypes(type, type);
        if (type.isEnum()) {
            Stream<String> constants = Arrays.stream(type.getEnumConstants()).map(String::valueOf);
            print(type, "constants " + listed(constants));
        } else if (type.isRecord()) {
            Stream<String> components = Arrays.stream(type.getRecordComponents())
                    .map(part -> part.getGenericType().getTypeName() + " " + part.getName());
            print(type, "components " + listed(components));
        } else if (type.isSealed()) {
            print(type, "permits " + listed(cases(type).distinct().sorted()));
        } else if (!Modifier.isFinal(modifiers)) {
            Stream<String> required = methods(type)
                    .filter(method -> Modifier.isAbstract(method.getModifiers()))
                    .map(method -> method.getName() + parameters(method));
            print(type, "a subtype must implement " + listed(required.sorted()));
        }
        if (!Modifier.isAbstract(modifiers)) {
            print(type, "not abstract");
        }
    }

    /** The types that an exhaustive switch needs. A sealed interface among them adds no case. */
    private static Stream<String> cases(Class<?> type) {
        return Arrays.stream(type.getPermittedSubclasses())
                .flatMap(subtype -> subtype.isInterface() && subtype.isSealed()
                        ? cases(subtype)
                        : Stream.of(subtype.getTypeName()));
    }

    private static void printSupertypes(Class<?> type, Class<?> ancestor) {
        Stream<Class<?>> parents = Stream.concat(
                Stream.ofNullable(ancestor.getSuperclass()), Stream.of(ancestor.getInterfaces()));
        parents.forEach(parent -> {
            if (isOurs(ancestor) && isPublic(parent)) {
                print(type, "is a " + parent.getName());
            }
            printSupertypes(type, parent);
        });
    }

    private static boolean isOurs(Class<?> type) {
        return type.getName().startsWith("billingd.");
    }

    /** The public methods, with the inherited ones, and the type's own protected methods. */
    private static Stream<Method> methods(Class<?> type) {
        return Stream.concat(Stream.of(type.getMethods()), Stream.of(type.getDeclaredMethods()))
                .filter(JavaApi::isVisible)
                .distinct();
    }

    /** The modifiers that matter to a caller or to a subclass. */
    private static String modifiers(Member member) {
        int shown = Modifier.PUBLIC | Modifier.PROTECTED | Modifier.STATIC | Modifier.FINAL;
        return Modifier.toString(member.getModifiers() & shown);
    }

    private static void printMembers(Class<?> type) {
        for (Constructor<?> constructor : type.getDeclaredConstructors()) {
            if (isVisible(constructor)) {
                print(type, modifiers(constructor) + " new" + signature(constructor));
            }
        }
        for (Method method : methods(type).toList()) {
            if (isOurs(method.getDeclaringClass()) && !method.isSynthetic()) {
                String result = method.getGenericReturnType().getTypeName();
                String head = String.join(" ", modifiers(method), result, method.getName());
                print(type, head + signature(method));
            }
        }
        for (Field field : type.getDeclaredFields()) {
            if (isVisible(field)) {
                String kind = field.getGenericType().getTypeName();
                print(type, String.join(" ", modifiers(field), kind, field.getName()));
            }
        }
    }
}
