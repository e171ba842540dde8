import java.nio.file.*;
import java.util.*;
import java.util.regex.*;
import org.apache.kafka.common.security.kerberos.*;
import org.apache.kafka.common.security.ssl.SslPrincipalMapper;

/**
 * Records in the last field of each line of rules.txt what Java and Kafka make of it. A new line ends in "?".
 *
 * <p>java -cp kafka-clients-4.4.0.jar tests/data/stores/matrix/Rules.java tests/data/stores/matrix/rules.txt
 */
public class Rules {
    public static void main(String[] arguments) throws Exception {
        List<String> lines = new ArrayList<>();
        String separator = " \u00a6 ";
        for (String line : Files.readAllLines(Path.of(arguments[0]))) {
            if (line.startsWith("#")) {
                lines.add(line);
                continue;
            }
            String verdict;
            try {
                verdict = judge(line.replace('\u240a', '\n').replace('\u240d', '\r').replace('\u2409', '\t').split(separator));
            } catch (RuntimeException | java.io.IOException refused) {
                verdict = "refused";
            }
            verdict = verdict.replace('\n', '\u240a').replace('\r', '\u240d').replace('\t', '\u2409');
            lines.add(line.substring(0, line.lastIndexOf(separator)) + separator + verdict);
        }
        Files.write(Path.of(arguments[0]), lines);
    }

    static String judge(String[] fields) throws java.io.IOException {
        return switch (fields[0]) {
            case "pattern" -> Pattern.matches(fields[1], fields[3]) + " '" + fields[3].replaceAll(fields[1], fields[2]) + "'";
            case "ssl" -> "'" + SslPrincipalMapper.fromRules(fields[1]).getName(fields[2]) + "'";
            default -> {
                KerberosShortNamer namer = KerberosShortNamer.fromUnparsedRules("A", List.of(fields[1].split(",")));
                yield "'" + namer.shortName(KerberosName.parse(fields[2])) + "'";
            }
        };
    }
}
