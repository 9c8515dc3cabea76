package billingd;

import com.google.gson.JsonArray;
import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.JsonParseException;
import com.google.gson.JsonParser;
import java.net.URLEncoder;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.stream.Collectors;

/** The body of a request or a response. A field that is null or missing reads as empty or zero. */
final class Json {
    private final JsonObject fields;

    Json() {
        this(new JsonObject());
    }

    private Json(JsonObject fields) {
        this.fields = fields;
    }

    /** Returns an empty object for any text but a JSON object, such as a proxy's error page. */
    static Json parse(String text) {
        try {
            return of(JsonParser.parseString(text));
        } catch (JsonParseException notJson) {
            return new Json();
        }
    }

    private static Json of(JsonElement element) {
        return element instanceof JsonObject object ? new Json(object) : new Json();
    }

    Json copy() {
        return new Json(fields.deepCopy());
    }

    Json put(String name, String value) {
        fields.addProperty(name, value);
        return this;
    }

    Json put(String name, Long value) {
        fields.addProperty(name, value);
        return this;
    }

    Json put(String name, boolean value) {
        fields.addProperty(name, value);
        return this;
    }

    Json put(String name, Json value) {
        fields.add(name, value.fields);
        return this;
    }

    Json put(String name, List<Json> values) {
        JsonArray array = new JsonArray();
        values.forEach(value -> array.add(value.fields));
        fields.add(name, array);
        return this;
    }

    boolean isEmpty() {
        return fields.size() == 0;
    }

    boolean has(String name) {
        return fields.has(name) && !fields.get(name).isJsonNull();
    }

    String text(String name) {
        return has(name) ? fields.get(name).getAsString() : "";
    }

    long number(String name) {
        return has(name) ? fields.get(name).getAsLong() : 0;
    }

    Duration duration(String name) {
        return Duration.ofMillis(number(name));
    }

    boolean flag(String name) {
        return has(name) && fields.get(name).getAsBoolean();
    }

    Json object(String name) {
        return of(fields.get(name));
    }

    Optional<Json> optionalObject(String name) {
        return has(name) ? Optional.of(object(name)) : Optional.empty();
    }

    List<Json> objects(String name) {
        List<Json> objects = new ArrayList<>();
        if (fields.get(name) instanceof JsonArray array) {
            array.forEach(element -> objects.add(of(element)));
        }
        return objects;
    }

    List<String> texts(String name) {
        List<String> texts = new ArrayList<>();
        if (fields.get(name) instanceof JsonArray array) {
            array.forEach(element -> texts.add(element.getAsString()));
        }
        return List.copyOf(texts);
    }

    /** The fields as the query of a URL. */
    String toQuery() {
        return fields.keySet().stream()
                .map(name -> name + "=" + URLEncoder.encode(text(name), StandardCharsets.UTF_8))
                .collect(Collectors.joining("&"));
    }

    @Override
    public String toString() {
        return fields.toString();
    }
}
