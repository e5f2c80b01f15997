import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.BitSet;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Queue;
import java.util.Random;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.Collectors;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Produces at a fixed rate while consumer groups wait at the tail, with the client's defaults. Latency
 * starts when a record is due, so a stall counts for every record that it delays.
 * The arguments are further settings for all clients, as `name=value`. `java-program.ts` describes the protocol.
 */
public final class SteadyDriver {
  private static final int VALUE_BYTES = 1_024;
  private static final int JOIN_SECONDS_MAX = 120;
  private static final int DELIVERY_SECONDS_MAX = 30;
  /** Keeps the topics and groups of two drivers on one cluster apart. */
  private static final long PID = ProcessHandle.current().pid();

  private static final Map<String, Object> common = new HashMap<>();
  private static final Random random = new Random(1);
  private static final List<KafkaProducer<byte[], byte[]>> producers = new ArrayList<>();
  private static final Queue<Double> latenciesMs = new ConcurrentLinkedQueue<>();
  private static final Semaphore deliveries = new Semaphore(0);
  private static volatile Throwable failure;
  private static int[] groupsByTopic;
  private static int sequence;

  public static void main(String[] args) throws IOException {
    for (String each : args) common.put(each.split("=", 2)[0], each.split("=", 2)[1]);
    Thread.setDefaultUncaughtExceptionHandler((thread, error) -> failure = error);
    BufferedReader commands = new BufferedReader(new InputStreamReader(System.in));
    for (String line = commands.readLine(); line != null; line = commands.readLine()) {
      String result = "";
      try {
        result = run(line.split(" "));
      } catch (Exception error) {
        if (failure == null) failure = error;
      }
      System.out.println(failure == null ? "ok " + result : "failed " + failure.toString().replace('\n', ' '));
    }
    System.exit(0);
  }

  private static String run(String[] words) throws Exception {
    int[] numbers = Arrays.stream(words).skip(2).mapToInt(Integer::parseInt).toArray();
    return switch (words[0]) {
      case "topics" -> createTopics(words[1], numbers[0], numbers[1]);
      case "groups" -> startGroups(words[1], numbers[0], numbers[1]);
      case "producers" -> startProducers(words[1], numbers[0]);
      case "send" -> send(Integer.parseInt(words[1]), numbers[0]);
      case "latencies" -> latencies();
      default -> throw new IllegalArgumentException("unknown command " + words[0]);
    };
  }

  private static String topicAt(int at) {
    return "steady-" + PID + "-" + at;
  }

  private static Map<String, Object> settingsOf(String address) {
    Map<String, Object> settings = new HashMap<>(common);
    settings.put("bootstrap.servers", address);
    return settings;
  }

  /** The admin client retries until a starting server responds. */
  private static String createTopics(String address, int topics, int partitions) throws Exception {
    groupsByTopic = new int[topics];
    try (Admin admin = Admin.create(settingsOf(address))) {
      for (int at = 0; at < topics; at++) {
        admin.createTopics(List.of(new NewTopic(topicAt(at), Optional.of(partitions), Optional.empty()))).all().get();
      }
    }
    return "created";
  }

  private static String startGroups(String address, int groups, int topicsPerGroup) throws Exception {
    CountDownLatch joined = new CountDownLatch(groups);
    for (int group = 0; group < groups; group++) {
      List<String> topics = new ArrayList<>();
      for (int n = 0; n < topicsPerGroup; n++) {
        int at = (group * topicsPerGroup + n) % groupsByTopic.length;
        topics.add(topicAt(at));
        groupsByTopic[at]++;
      }
      Map<String, Object> settings = settingsOf(address);
      settings.putAll(Map.of("group.id", "group-" + PID + "-" + group, "auto.offset.reset", "earliest"));
      new Thread(() -> consume(settings, topics, joined)).start();
    }
    if (!joined.await(JOIN_SECONDS_MAX, TimeUnit.SECONDS)) {
      throw new IllegalStateException(joined.getCount() + " groups lack their partitions");
    }
    return "joined";
  }

  /** Runs until the process exits. */
  private static void consume(Map<String, Object> settings, List<String> topics, CountDownLatch joined) {
    var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
    consumer.subscribe(topics);
    while (consumer.assignment().stream().map(each -> each.topic()).distinct().count() < topics.size()) {
      consumer.poll(Duration.ofMillis(200));
    }
    joined.countDown();
    BitSet seen = new BitSet();
    while (true) {
      for (var record : consumer.poll(Duration.ofSeconds(1))) {
        ByteBuffer value = ByteBuffer.wrap(record.value());
        latenciesMs.add((System.nanoTime() - value.getLong()) / 1e6);
        int number = value.getInt();
        // A duplicate would hide a missing record in the count.
        if (seen.get(number)) throw new IllegalStateException("record " + number + " was delivered twice");
        seen.set(number);
        deliveries.release();
      }
    }
  }

  private static String startProducers(String address, int count) {
    Map<String, Object> settings = settingsOf(address);
    for (int n = 0; n < count; n++) {
      producers.add(new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer()));
    }
    for (int at = 0; at < groupsByTopic.length; at++) producerOf(at).partitionsFor(topicAt(at));
    return "started";
  }

  /** Each topic has one producer. With fewer topics than producers, they take turns. */
  private static KafkaProducer<byte[], byte[]> producerOf(int topic) {
    return producers.get((groupsByTopic.length < producers.size() ? sequence : topic) % producers.size());
  }

  private static String send(int perSecond, int seconds) throws InterruptedException {
    int expected = 0;
    latenciesMs.clear();
    long startNanos = System.nanoTime();
    for (int n = 0; n < perSecond * seconds && failure == null; n++, sequence++) {
      long dueNanos = startNanos + TimeUnit.SECONDS.toNanos(n) / perSecond;
      // Finer pacing would take CPU time from the server.
      while (System.nanoTime() < dueNanos) LockSupport.parkNanos(TimeUnit.MILLISECONDS.toNanos(1));
      int at = random.nextInt(groupsByTopic.length);
      expected += groupsByTopic[at];
      byte[] key = ByteBuffer.allocate(Integer.BYTES).putInt(random.nextInt()).array();
      byte[] value = ByteBuffer.allocate(VALUE_BYTES).putLong(dueNanos).putInt(sequence).array();
      producerOf(at).send(new ProducerRecord<>(topicAt(at), key, value), (metadata, error) -> {
        if (error != null) failure = error;
      });
    }
    if (!deliveries.tryAcquire(expected, DELIVERY_SECONDS_MAX, TimeUnit.SECONDS)) {
      int missing = expected - deliveries.availablePermits();
      throw new IllegalStateException(missing + " of " + expected + " deliveries are missing");
    }
    return "delivered";
  }

  private static String latencies() {
    return latenciesMs.stream().map(String::valueOf).collect(Collectors.joining(" "));
  }
}
