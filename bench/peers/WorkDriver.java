import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Random;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Gives servers a fixed amount of work, so that their CPU time can be divided by it. Several loads can be open,
 * each with its own topic and clients. The arguments are settings for all clients, as `name=value`.
 * `java-program.ts` describes the protocol.
 */
public final class WorkDriver {
  private static final int WAIT_SECONDS_MAX = 120;
  /** Long enough for batches to fill, even if the producer shares its core. */
  private static final int LINGER_MS = 200;
  /** Room for several batches of each partition. The default would let a whole round queue in the client. */
  private static final int BUFFER_BYTES = 8 << 20;

  private static final Map<String, Object> common = new HashMap<>();
  private static final Map<String, Load> loads = new HashMap<>();
  private static volatile Throwable failure;

  public static void main(String[] args) throws IOException {
    for (String each : args) common.put(each.split("=", 2)[0], each.split("=", 2)[1]);
    Thread.setDefaultUncaughtExceptionHandler((thread, error) -> failure = error);
    BufferedReader commands = new BufferedReader(new InputStreamReader(System.in));
    for (String line = commands.readLine(); line != null; line = commands.readLine()) {
      try {
        run(line.split(" "));
      } catch (Exception error) {
        if (failure == null) failure = error;
      }
      System.out.println(failure == null ? "ok done" : "failed " + failure.toString().replace('\n', ' '));
    }
    System.exit(0);
  }

  private static void run(String[] words) throws Exception {
    String topic = words[1];
    switch (words[0]) {
      case "open" -> {
        int[] numbers = Arrays.stream(words).skip(3).mapToInt(Integer::parseInt).toArray();
        Load load = new Load(topic, words[2], numbers[0], numbers[1], numbers[2]);
        loads.put(topic, load);
        load.open(numbers[3], numbers[4], numbers[5]);
      }
      case "send" -> loads.get(topic).send(Integer.parseInt(words[2]));
      case "close" -> loads.remove(topic).close();
      default -> throw new IllegalArgumentException("unknown command " + words[0]);
    }
  }

  private static final class Load {
    private final String topic;
    private final String address;
    private final int partitions;
    /** With 0, each producer waits for one record at a time, and each group commits after every poll. */
    private final int batchBytes;
    private final byte[] value;
    private final List<KafkaProducer<byte[], byte[]>> producers = new ArrayList<>();
    private final List<Thread> groups = new ArrayList<>();
    private final Semaphore deliveries = new Semaphore(0);
    private volatile boolean isClosed;

    Load(String topic, String address, int partitions, int batchBytes, int valueBytes) {
      this.topic = topic;
      this.address = address;
      this.partitions = partitions;
      this.batchBytes = batchBytes;
      value = new byte[valueBytes];
      new Random(1).nextBytes(value);
    }

    private Map<String, Object> settingsWith(Map<String, Object> own) {
      Map<String, Object> settings = new HashMap<>(common);
      settings.put("bootstrap.servers", address);
      settings.putAll(own);
      return settings;
    }

    void open(int servers, int producerCount, int groupCount) throws Exception {
      createTopic(servers);
      var settings = settingsWith(Map.of(
          "batch.size", batchBytes, "linger.ms", batchBytes == 0 ? 0 : LINGER_MS, "buffer.memory", BUFFER_BYTES));
      for (int n = 0; n < producerCount; n++) {
        producers.add(new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer()));
        producers.get(n).partitionsFor(topic);
      }
      CountDownLatch joined = new CountDownLatch(groupCount);
      for (int n = 0; n < groupCount; n++) {
        String group = topic + "-" + n;
        groups.add(new Thread(() -> consume(group, joined)));
        groups.get(n).start();
      }
      if (!joined.await(WAIT_SECONDS_MAX, TimeUnit.SECONDS)) {
        throw new IllegalStateException(joined.getCount() + " groups lack their partitions");
      }
    }

    /** Waits for all servers of a cluster that is starting, because each must have a replica. */
    private void createTopic(int servers) throws Exception {
      try (Admin admin = Admin.create(settingsWith(Map.of("default.api.timeout.ms", WAIT_SECONDS_MAX * 1_000)))) {
        for (int seconds = 0; admin.describeCluster().nodes().get().size() < servers; seconds++) {
          if (seconds == WAIT_SECONDS_MAX) throw new IllegalStateException("the cluster lacks servers");
          Thread.sleep(1_000);
        }
        admin.createTopics(List.of(new NewTopic(topic, Optional.of(partitions), Optional.empty()))).all().get();
      }
    }

    private void consume(String group, CountDownLatch joined) {
      boolean commits = batchBytes == 0;
      var settings = settingsWith(Map.of(
          "group.id", group, "auto.offset.reset", "earliest", "enable.auto.commit", !commits));
      try (var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
        consumer.subscribe(List.of(topic));
        while (!isClosed && consumer.assignment().size() < partitions) consumer.poll(Duration.ofMillis(200));
        joined.countDown();
        long[] nextOffsets = new long[partitions];
        while (!isClosed) {
          var records = consumer.poll(Duration.ofMillis(200));
          for (var record : records) {
            // A duplicate would hide a missing record in the count.
            if (record.offset() != nextOffsets[record.partition()]++) {
              throw new IllegalStateException(group + " received offset " + record.offset() + " out of order");
            }
          }
          if (commits && !records.isEmpty()) consumer.commitSync();
          deliveries.release(records.count());
        }
      }
    }

    /** Returns when every group has received the records. */
    void send(int recordsPerProducer) throws InterruptedException {
      List<Thread> threads = new ArrayList<>();
      for (int n = 0; n < producers.size(); n++) {
        int at = n;
        threads.add(new Thread(() -> produce(at, recordsPerProducer)));
        threads.get(n).start();
      }
      for (Thread thread : threads) thread.join();
      int expected = recordsPerProducer * producers.size() * groups.size();
      if (failure == null && !deliveries.tryAcquire(expected, WAIT_SECONDS_MAX, TimeUnit.SECONDS)) {
        int missing = expected - deliveries.availablePermits();
        throw new IllegalStateException(missing + " of " + expected + " deliveries are missing");
      }
    }

    private void produce(int at, int records) {
      var producer = producers.get(at);
      Semaphore slots = new Semaphore(batchBytes == 0 ? 1 : records);
      for (int n = 0; n < records && failure == null; n++) {
        slots.acquireUninterruptibly();
        producer.send(new ProducerRecord<>(topic, (at + n) % partitions, null, value), (metadata, error) -> {
          if (error != null) failure = error;
          slots.release();
        });
      }
      producer.flush();
    }

    void close() throws InterruptedException {
      isClosed = true;
      for (var producer : producers) producer.close();
      for (Thread group : groups) group.join();
    }
  }
}
