package klog.lose;

import java.util.Locale;

/** Prints each event with the seconds since the start. */
final class Narrator {
  private static final long START = System.nanoTime();
  private static final int WIDTH = 100;
  private static final String MARGIN = " ".repeat(8);
  private static final int EXIT_OF_SIGPIPE = 141;

  private Narrator() {}

  static double seconds() {
    return (System.nanoTime() - START) / 1e9;
  }

  static void say(String format, Object... values) {
    StringBuilder line = new StringBuilder(String.format(Locale.ROOT, "%5.1f s ", seconds()));
    for (String word : String.format(Locale.ROOT, format, values).split(" ")) {
      if (line.length() + 1 + word.length() > WIDTH) {
        System.out.println(line);
        line = new StringBuilder(MARGIN);
      }
      line.append(' ').append(word);
    }
    System.out.println(line);
    // Exit if stdout is closed. The JVM ignores SIGPIPE, so it would otherwise keep running.
    if (System.out.checkError()) {
      System.exit(EXIT_OF_SIGPIPE);
    }
  }
}
