package klog.bench;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** Collects the measurements, and prints them as a Markdown table. */
final class Table {
  /** The column name for an earlier klog binary, if the run includes such a binary. */
  static final String BEFORE = "before";

  /** Marks the rows in which higher is better. In all other rows lower is better. */
  private static final String RATE = "/s";

  private final Map<String, Map<String, List<Double>>> rows = new LinkedHashMap<>();

  /** Parses the first capture group of the regex's last match as a number. */
  static double number(String regex, String text) {
    Matcher matcher = Pattern.compile(regex).matcher(text);
    var last = matcher.results().reduce((earlier, later) -> later);
    return Double.parseDouble(
        last.orElseThrow(() -> new IllegalStateException("no " + regex + " in " + text)).group(1));
  }

  void add(String row, Brokers of, double figure) {
    rows.computeIfAbsent(row, unused -> new HashMap<>())
        .computeIfAbsent(of.name, unused -> new ArrayList<>())
        .add(figure);
    System.err.printf("%-5s %s: %s%n", of.name, row, shown(figure));
  }

  void print() {
    boolean hasBefore = rows.values().stream().anyMatch(figures -> figures.containsKey(BEFORE));
    System.out.print("| measure | Kafka | klog | klog is better by |");
    System.out.println(hasBefore ? " before | klog is better by |" : "");
    System.out.println("|---|--:|--:|--:|" + (hasBefore ? "--:|--:|" : ""));
    rows.forEach((row, figures) -> {
      List<Double> kafka = sorted(figures, "Kafka");
      List<Double> klog = sorted(figures, "klog");
      List<Double> before = sorted(figures, BEFORE);
      System.out.printf(
          "| %s | %s | %s | %s |", row, cell(kafka), cell(klog), betterBy(row, klog, kafka));
      String more = " %s | %s |".formatted(cell(before), betterBy(row, klog, before));
      System.out.println(hasBefore ? more : "");
    });
  }

  private static List<Double> sorted(Map<String, List<Double>> figures, String system) {
    return figures.getOrDefault(system, List.of()).stream().sorted().toList();
  }

  private static String betterBy(String row, List<Double> klog, List<Double> other) {
    double ratio = row.endsWith(RATE) ? median(klog) / median(other) : median(other) / median(klog);
    return Double.isFinite(ratio) && ratio > 0 ? "%.2f×".formatted(ratio) : "";
  }

  private static double median(List<Double> sorted) {
    int size = sorted.size();
    return size == 0 ? Double.NaN : (sorted.get(size / 2) + sorted.get((size - 1) / 2)) / 2;
  }

  private static String cell(List<Double> sorted) {
    if (sorted.size() < 2) {
      return sorted.isEmpty() ? "" : shown(sorted.get(0));
    }
    String range = shown(sorted.get(0)) + " to " + shown(sorted.get(sorted.size() - 1));
    return shown(median(sorted)) + " (" + range + ")";
  }

  private static String shown(double figure) {
    boolean isWhole = figure >= 100 || figure == Math.rint(figure);
    return String.format(Locale.ROOT, isWhole ? "%,.0f" : figure >= 10 ? "%.1f" : "%.2f", figure);
  }
}
