package billingd;

import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.JsonParseException;
import com.google.gson.JsonParser;
import java.time.Duration;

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

    @Override
    public String toString() {
        return fields.toString();
    }
}
