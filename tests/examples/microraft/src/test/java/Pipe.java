import module java.base;

import java.util.logging.Level;
import java.util.logging.Logger;
import tools.jackson.jr.ob.JSON;

/**
 * The pipe of {@code conform search} for any Java library. Copy this file, implement {@link
 * Broker}, and call {@link #serve}. It needs jackson-jr-objects, and docs/pipe.md has the fields.
 */
final class Pipe {
  /** One live broker. */
  interface Broker {
    /** Takes an input, and calls {@link Pipe#send} and its like for what it does. */
    void take(Json input);

    /** The rest of the response: log, hw, leads, a digest and so on. */
    Json show();
  }

  /** A JSON object whose keys keep their order, as those of {@code Map.of} do not. */
  record Json(Map<String, Object> fields) {
    Json() {
      this(new LinkedHashMap<>());
    }

    @SuppressWarnings("unchecked")
    <T> T get(String key) {
      return (T) fields.get(key);
    }

    Json with(String key, Object value) {
      fields.put(key, value instanceof Json json ? json.fields : value);
      return this;
    }
  }

  private static final Map<Class<?>, Field[]> FIELDS = new HashMap<>();
  private static final Map<Class<?>, Long> NAMES = new HashMap<>();
  private static Json output;
  private static int writes;
  private static Integer crash;
  private static boolean crashed;

  static {
    Logger.getLogger("").setLevel(Level.OFF);
  }

  private Pipe() {}

  /** Greets, and answers until the pipe closes. A broker is made from its id and all ids. */
  static void serve(Json greeting, BiFunction<Integer, List<Integer>, Broker> newBroker)
      throws IOException {
    var in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
    var out = new BufferedOutputStream(new FileOutputStream(FileDescriptor.out));
    System.setOut(System.err);
    print(out, greeting.with("protocol", 2).with("keeps_state", true).with("skips", true));

    var live = new HashMap<Integer, Broker>();
    for (String line; (line = nextLine(in, out)) != null; ) {
      var question = new Json(JSON.std.mapFrom(line));
      var input = new Json(question.get("input"));
      output = new Json();
      writes = 0;
      crash = question.get("crash");
      crashed = false;

      int id = question.get("id");
      if (input.get("kind").equals("start")) {
        live.put(id, newBroker.apply(id, input.get("brokers")));
      }
      live.get(id).take(input);
      if (!Boolean.TRUE.equals(question.get("skip"))) {
        var view = crashed ? new Json().with("log", List.of()).with("hw", 0) : live.get(id).show();
        view.fields.putAll(output.fields);
        print(out, view.with("writes", writes));
      }
    }
  }

  private static String nextLine(BufferedReader in, OutputStream out) throws IOException {
    if (!in.ready()) {
      out.flush();
    }
    return in.readLine();
  }

  private static void print(OutputStream out, Json response) throws IOException {
    out.write(JSON.std.asBytes(response.fields));
    out.write('\n');
  }

  static void send(int to, Object body) {
    emit("send", new Json().with("to", to).with("body", body));
  }

  static void ack(int record, long offset) {
    emit("ack", new Json().with("record", record).with("offset", offset));
  }

  static void served(int read, long end) {
    emit("served", new Json().with("read", read).with("end", end));
  }

  private static void emit(String list, Json item) {
    if (!crashed) {
      output.fields.putIfAbsent(list, new ArrayList<>());
      output.<List<Object>>get(list).add(item.fields);
    }
  }

  /**
   * Makes one write to the disk, unless the broker dies here. A library may catch any exception, so
   * a dead broker runs to the end of its step, but no longer writes, sends or acknowledges.
   */
  static void write(Runnable write) {
    crashed |= crash != null && crash == writes;
    if (!crashed) {
      writes++;
      write.run();
    }
  }

  /** Turns assertions on, and makes a death of each exception that is only logged as severe. */
  static void dieOfLoggedErrors() {
    Pipe.class.getClassLoader().setDefaultAssertionStatus(true);
    var root = Logger.getLogger("");
    root.setLevel(Level.SEVERE);
    root.getHandlers()[0].setFilter(logged -> {
      if (logged.getThrown() != null && !crashed) {
        logged.getThrown().printStackTrace();
        Runtime.getRuntime().halt(1);
      }
      return true;
    });
  }

  private static Field[] fields(Class<?> type) {
    return FIELDS.computeIfAbsent(type, Pipe::findFields);
  }

  private static Field[] findFields(Class<?> type) {
    return Stream.<Class<?>>iterate(type, it -> !isOfJdk(it), Class::getSuperclass)
        .flatMap(it -> Stream.of(it.getDeclaredFields()))
        .filter(field -> !Modifier.isStatic(field.getModifiers()) && field.trySetAccessible())
        .toArray(Field[]::new);
  }

  private static boolean isOfJdk(Class<?> type) {
    return type.getModule().isNamed() && type.getModule().getName().matches("(java|jdk)\\..*");
  }

  private static Object read(Field field, Object owner) {
    try {
      return field.get(owner);
    } catch (IllegalAccessException e) {
      throw new IllegalStateException(e);
    }
  }

  /**
   * A digest of all that can be reached from the root. Of the JDK's classes it sees only into
   * values and containers. {@code adjust} gets each field's name and value, and returns what
   * counts.
   */
  static long digest(Object root, BiFunction<String, Object, Object> adjust) {
    return new Digest(adjust, new IdentityHashMap<>(128)).of(root) >>> 1;
  }

  private record Digest(BiFunction<String, Object, Object> adjust, Map<Object, Long> seen) {
    long of(Object value) {
      if (value == null) {
        return 0;
      } else if (value instanceof Long || value instanceof Integer) {
        return mix(1, ((Number) value).longValue());
      } else if (value instanceof Boolean truth) {
        return truth ? 2 : 3;
      } else if (value instanceof Enum<?> constant) {
        return mix(4, constant.ordinal());
      } else if (value instanceof Collection<?> items) {
        return ofAll(items);
      } else if (value instanceof Map<?, ?> map) {
        return mix(ofAll(map.keySet()), ofAll(map.values()));
      }
      Field[] fields = fields(value.getClass());
      return fields.length > 0 ? ofFields(value, fields) : ofClosed(value);
    }

    long ofClosed(Object value) {
      return switch (value) {
        case CharSequence _, Number _, Character _, AtomicBoolean _ -> text(value.toString());
        case Object[] items -> ofAll(Arrays.asList(items));
        case Temporal _, TemporalAmount _, BitSet _, UUID _ -> text(value.toString());
        case Optional<?> optional -> mix(5, of(optional.orElse(null)));
        case AtomicReference<?> reference -> of(reference.get());
        case Map.Entry<?, ?> entry -> mix(of(entry.getKey()), of(entry.getValue()));
        case Object _ when value.getClass().isArray() ->
            text(Arrays.deepToString(new Object[] {value}));
        default -> name(value.getClass());
      };
    }

    long ofAll(Collection<?> items) {
      long hash = 6;
      for (Object item : items) {
        hash = mix(hash, of(item));
      }
      return hash;
    }

    long ofFields(Object owner, Field[] fields) {
      if (seen.get(owner) instanceof Long known) {
        return known;
      }
      long hash = name(owner.getClass());
      seen.put(owner, hash);
      for (Field field : fields) {
        hash = mix(hash, of(adjust.apply(field.getName(), read(field, owner))));
      }
      seen.put(owner, hash);
      return hash;
    }

    /** A lambda's name ends with an address, which differs between runs. */
    static long name(Class<?> type) {
      return NAMES.computeIfAbsent(type, it -> text(it.getName().split("/")[0]));
    }

    static long text(String text) {
      long hash = 7;
      for (int at = 0; at < text.length(); at++) {
        hash = mix(hash, text.charAt(at));
      }
      return hash;
    }

    static long mix(long hash, long more) {
      long mixed = (hash * 0x9e3779b97f4a7c15L + more + 1) * 0xbf58476d1ce4e5b9L;
      return mixed ^ (mixed >>> 29);
    }
  }

  /**
   * Turns messages into readable JSON and back. They consist of ints, longs, booleans, strings,
   * enums, lists, and objects with a constructor that is canonical or has no parameter.
   */
  static final class Codec {
    private final List<String> patterns;
    private final Map<Class<?>, String> names = new HashMap<>();
    private final Map<String, Constructor<?>> constructors = new HashMap<>();

    /** Each pattern names classes, with a star for the part that the JSON shows. */
    Codec(String... patterns) {
      this.patterns = List.of(patterns);
    }

    Object encode(Object value) {
      return switch (value) {
        case Number _, Boolean _, String _ -> value;
        case Enum<?> constant -> constant.name();
        case Collection<?> items -> items.stream().map(this::encode).toList();
        default -> {
          var fields = new LinkedHashMap<String, Object>();
          for (Field field : fields(value.getClass())) {
            if (read(field, value) instanceof Object present) {
              fields.put(field.getName(), encode(present));
            }
          }
          yield Map.of(names.computeIfAbsent(value.getClass(), this::name), fields);
        }
      };
    }

    <T> T decode(Object json, Class<T> type) {
      return type.cast(value(json, type));
    }

    private Object value(Object json, Class<?> type) {
      return switch (json) {
        case String name when type.isEnum() ->
            Stream.of(type.getEnumConstants())
                .filter(it -> name.equals(encode(it)))
                .findAny()
                .get();
        case List<?> items -> items.stream().map(item -> value(item, Object.class)).toList();
        case Map<?, ?> tagged -> {
          var only = tagged.entrySet().iterator().next();
          var constructor = constructors.computeIfAbsent((String) only.getKey(), this::constructor);
          yield object(constructor, (Map<?, ?>) only.getValue());
        }
        case null, default -> json;
      };
    }

    private Object object(Constructor<?> constructor, Map<?, ?> json) {
      Field[] fields = fields(constructor.getDeclaringClass());
      var values = new Object[fields.length];
      Arrays.setAll(values, at -> value(json.get(fields[at].getName()), fields[at].getType()));
      try {
        if (constructor.getDeclaringClass().isRecord()) {
          return constructor.newInstance(values);
        }
        Object object = constructor.newInstance();
        for (int at = 0; at < fields.length; at++) {
          fields[at].set(object, values[at]);
        }
        return object;
      } catch (ReflectiveOperationException e) {
        throw new IllegalStateException(e);
      }
    }

    private String name(Class<?> type) {
      for (String pattern : patterns) {
        var regex = Pattern.compile(Pattern.quote(pattern).replace("*", "\\E(.+)\\Q"));
        var match = regex.matcher(type.getName());
        if (match.matches()) {
          return match.group(1);
        }
      }
      throw new IllegalArgumentException("No pattern of the codec matches " + type);
    }

    private Constructor<?> constructor(String name) {
      for (String pattern : patterns) {
        try {
          Class<?> type = Class.forName(pattern.replace("*", name));
          var parameters = Stream.of(fields(type)).filter(_ -> type.isRecord());
          var found =
              type.getDeclaredConstructor(parameters.map(Field::getType).toArray(Class<?>[]::new));
          found.setAccessible(true);
          return found;
        } catch (ClassNotFoundException | NoSuchMethodException _) {
          continue;
        }
      }
      throw new IllegalArgumentException("The codec knows no constructor of " + name);
    }
  }
}
