import static org.junit.jupiter.api.Assertions.assertEquals;

import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** Runs {@code conform search} on the adapter. It takes conform from $CONFORM, or from the PATH. */
final class SearchTest {
  /** These features avoid what docs/findings/microraft.md lists. */
  @ParameterizedTest
  @ValueSource(strings = {"reads snapshots reorder crashes may-stall"})
  void theSearchFindsNothing(String features) throws Exception {
    var java = Path.of(System.getProperty("java.home"), "bin", "java");
    var adapter = "'%s' -XX:+UseSerialGC -XX:TieredStopAtLevel=1 Adapter %s";
    var conform = System.getenv().getOrDefault("CONFORM", "conform");
    var effort = System.getProperty("effort", "0.02");
    var command =
        new ProcessBuilder(
            conform, "search", "--effort", effort, "--exec", adapter.formatted(java, features));
    command.environment().put("CLASSPATH", System.getProperty("java.class.path"));

    var search = command.redirectErrorStream(true).start();
    var answer = new String(search.getInputStream().readAllBytes(), StandardCharsets.UTF_8);
    assertEquals(0, search.waitFor(), answer);
  }
}
