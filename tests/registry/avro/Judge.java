import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import org.apache.avro.AvroRuntimeException;
import org.apache.avro.NameValidator;
import org.apache.avro.Schema;
import org.apache.avro.SchemaCompatibility;

/** Reads a JSON array of [reader, writer] texts, and writes what Avro says about each pair. */
public class Judge {
  static final ObjectMapper JSON = new ObjectMapper();

  public static void main(String[] arguments) throws IOException {
    var verdicts = JSON.createArrayNode();
    for (String[] pair : JSON.readValue(System.in, String[][].class)) {
      var verdict = verdicts.addObject();
      String reader = canonical(pair[0], verdict), writer = canonical(pair[1], verdict);
      verdict.put("reader", reader).put("writer", writer).put("validAsNew", writer != null && isValidAsNew(pair[1]));
      if (reader == null || writer == null) continue;
      try {
        // A registry compares the texts that it stores.
        var result = SchemaCompatibility.checkReaderWriterCompatibility(parse(reader), parse(writer)).getResult();
        var rules = verdict.putArray("rules");
        result.getIncompatibilities().forEach(it -> rules.add(it.getType().name()));
      } catch (AvroRuntimeException noVerdict) {
        if (!noVerdict.getMessage().contains("matches multiple fields")) throw noVerdict;
      }
    }
    JSON.writeValue(System.out, verdicts);
  }

  static Schema parse(String text) {
    return new Schema.Parser(NameValidator.NO_VALIDATION).setValidateDefaults(false).parse(text);
  }

  static boolean isValidAsNew(String text) {
    try {
      new Schema.Parser().parse(text);
      return true;
    } catch (RuntimeException invalid) {
      return false;
    }
  }

  /** Simple names are validated even where namespaces, aliases and defaults are not. */
  static void checkName(String name) {
    if (!NameValidator.UTF_VALIDATOR.validate(name).isOK()) throw new AvroRuntimeException(name);
  }

  /** Null if the text is invalid, or if Avro accepts it but prints a schema with another meaning. */
  static String canonical(String text, ObjectNode verdict) throws IOException {
    try {
      Schema schema = parse(text);
      String printed = schema.toString();
      boolean sameTypes = names(schema, new ArrayList<>()).equals(names(parse(printed), new ArrayList<>()));
      if (sameTypes && !definesInsideItself(JSON.readTree(text), "", List.of())) return printed;
      verdict.put("misread", true);
      return null;
    } catch (RuntimeException invalid) {
      return null;
    }
  }

  static List<String> names(Schema schema, List<String> names) {
    String name = schema.getType() + " " + schema.getFullName();
    boolean isNew = !names.contains(name);
    names.add(name);
    if (schema.getType() != Schema.Type.UNION) checkName(schema.getName());
    switch (schema.getType()) {
      case RECORD -> {
        schema.getFields().forEach(it -> checkName(it.name()));
        if (isNew) schema.getFields().forEach(it -> names(it.schema(), names));
      }
      case ENUM -> schema.getEnumSymbols().forEach(Judge::checkName);
      case UNION -> schema.getTypes().forEach(it -> names(it, names));
      case ARRAY -> names(schema.getElementType(), names);
      case MAP -> names(schema.getValueType(), names);
      default -> {}
    }
    return names;
  }

  /** Avro drops the fields of a record that has the full name of one around it. */
  static boolean definesInsideItself(JsonNode node, String namespace, List<String> outer) {
    var open = new ArrayList<>(outer);
    if (node.path("type").asText().equals("record")) {
      if (node.path("namespace").isTextual()) namespace = node.get("namespace").asText();
      var record = Schema.createRecord(node.path("name").asText(), null, namespace, false);
      if (open.contains(record.getFullName())) return true;
      open.add(record.getFullName());
      namespace = record.getNamespace();
    }
    for (JsonNode child : node) if (definesInsideItself(child, namespace, open)) return true;
    return false;
  }
}
