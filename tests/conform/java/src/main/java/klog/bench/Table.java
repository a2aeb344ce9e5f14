package klog.bench;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** The figures of both systems, and their table in Markdown. */
final class Table {
  /** More is better of what is counted in a second, and less of all else. */
  private static final String RATE = "/s";

  private final Map<String, Map<String, List<Double>>> rows = new LinkedHashMap<>();

  /** The first group of the last match. */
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
    System.out.println("| measure | Kafka | klog | klog is better by |\n|---|--:|--:|--:|");
    rows.forEach(
        (row, figures) -> {
          List<Double> kafka = figures.getOrDefault("Kafka", List.of()).stream().sorted().toList();
          List<Double> klog = figures.getOrDefault("klog", List.of()).stream().sorted().toList();
          double ratio = median(row.endsWith(RATE) ? klog : kafka);
          ratio /= median(row.endsWith(RATE) ? kafka : klog);
          String by = Double.isFinite(ratio) && ratio > 0 ? "%.2f×".formatted(ratio) : "";
          System.out.printf("| %s | %s | %s | %s |%n", row, cell(kafka), cell(klog), by);
        });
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
