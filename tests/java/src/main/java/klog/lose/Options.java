package klog.lose;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Iterator;
import java.util.List;
import java.util.Optional;

/** The command line options. */
record Options(Gap gap, boolean control, Optional<Path> keep) {
  static final String USAGE = "usage: klog.lose.Lose X1|X2|X3|X6|X7|X8 [--control] [--keep DIR]";

  /** Reads the arguments, or throws an {@link IllegalArgumentException} that says what is wrong. */
  static Options parse(String[] arguments) {
    Gap gap = null;
    boolean control = false;
    Optional<Path> keep = Optional.empty();
    Iterator<String> rest = List.of(arguments).iterator();
    while (rest.hasNext()) {
      String argument = rest.next();
      if (argument.equals("--control")) {
        control = true;
      } else if (argument.equals("--keep") && keep.isEmpty()) {
        keep = Optional.of(emptyFolder(rest.hasNext() ? rest.next() : ""));
      } else if (gap == null && !argument.startsWith("-")) {
        gap = gapNamed(argument);
      } else {
        throw new IllegalArgumentException("unexpected argument " + argument);
      }
    }
    if (gap == null) {
      throw new IllegalArgumentException("name a gap");
    }
    return new Options(gap, control, keep);
  }

  private static Gap gapNamed(String name) {
    return switch (name) {
      case "X1" -> new X1();
      case "X2" -> new X2();
      case "X3" -> new X3();
      case "X6" -> new X6();
      case "X7" -> new X7();
      case "X8" -> new X8();
      default -> throw new IllegalArgumentException("there is no program for gap " + name);
    };
  }

  private static Path emptyFolder(String name) {
    if (name.isEmpty() || name.startsWith("--")) {
      throw new IllegalArgumentException("--keep needs a folder");
    }
    Path folder = Path.of(name).toAbsolutePath();
    if (folder.toString().contains(",")) {
      throw new IllegalArgumentException("Kafka would split " + folder + " at the comma");
    }
    String[] entries = folder.toFile().list();
    if (Files.exists(folder) && (entries == null || entries.length > 0)) {
      throw new IllegalArgumentException("--keep needs a new or empty folder, not " + folder);
    }
    Path nearest = folder;
    while (!Files.exists(nearest)) {
      nearest = nearest.getParent();
    }
    if (!Files.isDirectory(nearest) || !Files.isWritable(nearest)) {
      throw new IllegalArgumentException("--keep cannot write into " + nearest);
    }
    return folder;
  }
}
