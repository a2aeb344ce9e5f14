package klog.beside;

import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import kafka.server.KafkaConfig;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.storage.internals.log.LogConfig;

/** Every setting that Kafka defines, with its default or null. */
final class Defaults {
  private Defaults() {}

  static List<Map<String, String>> ofBrokerAndTopic() {
    return List.of(of(KafkaConfig.configDef().configKeys()), of(LogConfig.configKeys()));
  }

  private static Map<String, String> of(Map<String, ConfigDef.ConfigKey> keys) {
    Map<String, String> all = new TreeMap<>();
    keys.forEach((name, it) ->
        all.put(
            name, it.hasDefault() ? ConfigDef.convertToString(it.defaultValue, it.type) : null));
    return all;
  }
}
