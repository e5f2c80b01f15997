import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.quota.ClientQuotaAlteration;
import org.apache.kafka.common.quota.ClientQuotaEntity;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Runs four workloads at the same time. Each has a client id with a quota of its own, and wants more than that quota.
 * Arguments: the broker's address, the seconds of warm-up, and the seconds to measure. Prints one line of JSON, with
 * each workload's rate in percent of its quota. Exits with code 1 at the first error of a client.
 */
public class QuotaWorkloads {
  static final int VALUE_BYTES = 1_000;
  static final int PARTITIONS = 3;
  static final int PRODUCERS = 50;
  static final int IDLE_CONSUMERS = 200;
  /** A fetch has up to 1 MiB of each partition, so this pause alone would allow 1.5 MB/s. */
  static final int PAUSE_MS = 2_000;

  /** `bytes` counts the values that were acknowledged or received. */
  record Workload(String clientId, int bytesPerSecond, AtomicLong bytes) {
    Workload(String clientId, int bytesPerSecond) {
      this(clientId, bytesPerSecond, new AtomicLong());
    }
  }

  static final Workload STEADY = new Workload("steadyProducer", 1_000_000);
  static final Workload MANY = new Workload("manyProducers", 1_000_000);
  static final Workload PAUSING = new Workload("pausingConsumer", 1_000_000);
  static final Workload AMONG_IDLE = new Workload("readerAmongIdle", 200_000);
  static final List<Workload> WORKLOADS = List.of(STEADY, MANY, PAUSING, AMONG_IDLE);

  static String address;

  public static void main(String[] args) throws Exception {
    Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));
    address = args[0];
    int warmUpSeconds = Integer.parseInt(args[1]);
    int measuredSeconds = Integer.parseInt(args[2]);
    prepare(2L * PAUSING.bytesPerSecond() * (warmUpSeconds + measuredSeconds));

    for (int i = 0; i < IDLE_CONSUMERS; i++) startConsumer(AMONG_IDLE, "quiet", 0);
    for (int i = 0; i < PRODUCERS; i++) startProducer(MANY, 2 * MANY.bytesPerSecond() / PRODUCERS);
    startProducer(STEADY, 2 * STEADY.bytesPerSecond());
    startConsumer(PAUSING, "backlog", PAUSE_MS);
    startConsumer(AMONG_IDLE, "backlog", 0);

    Thread.sleep(1_000L * warmUpSeconds);
    long[] before = WORKLOADS.stream().mapToLong(workload -> workload.bytes().get()).toArray();
    long beganNs = System.nanoTime();
    Thread.sleep(1_000L * measuredSeconds);
    double seconds = (System.nanoTime() - beganNs) / 1e9;
    var fields = IntStream.range(0, WORKLOADS.size()).mapToObj(at -> {
      var workload = WORKLOADS.get(at);
      double rate = (workload.bytes().get() - before[at]) / seconds;
      return "\"" + workload.clientId() + "\":" + Math.round(100 * rate / workload.bytesPerSecond());
    });
    System.out.println("{" + String.join(",", fields.toList()) + "}");
    Runtime.getRuntime().halt(0);
  }

  /** Creates the topics, the quotas and the backlog. */
  static void prepare(long backlogBytes) throws Exception {
    try (var admin = Admin.create(settings("setup"))) {
      var topics = List.of("written", "backlog", "quiet").stream().map(name -> new NewTopic(name, PARTITIONS, (short) 1));
      admin.createTopics(topics.toList()).all().get();
      admin.alterClientQuotas(WORKLOADS.stream().map(QuotaWorkloads::quotaOf).toList()).all().get();
    }
    try (var producer = producer("setup")) {
      var value = new byte[VALUE_BYTES];
      for (int i = 0; i < backlogBytes / VALUE_BYTES; i++) {
        producer.send(new ProducerRecord<>("backlog", i % PARTITIONS, null, value), (metadata, error) -> {
          if (error != null) fail(error);
        });
      }
    }
  }

  static ClientQuotaAlteration quotaOf(Workload workload) {
    double rate = workload.bytesPerSecond();
    return new ClientQuotaAlteration(
        new ClientQuotaEntity(Map.of(ClientQuotaEntity.CLIENT_ID, workload.clientId())),
        List.of(
            new ClientQuotaAlteration.Op("producer_byte_rate", rate),
            new ClientQuotaAlteration.Op("consumer_byte_rate", rate)));
  }

  /** Sends records at even intervals, as long as the producer's buffer has room. */
  static void startProducer(Workload workload, int bytesPerSecond) {
    var producer = producer(workload.clientId());
    var value = new byte[VALUE_BYTES];
    long intervalNs = 1_000_000_000L * VALUE_BYTES / bytesPerSecond;
    start(() -> {
      for (long dueNs = System.nanoTime(); ; dueNs += intervalNs) {
        LockSupport.parkNanos(dueNs - System.nanoTime());
        producer.send(new ProducerRecord<>("written", value), (metadata, error) -> {
          if (error != null) fail(error);
          workload.bytes().addAndGet(VALUE_BYTES);
        });
      }
    });
  }

  /** Reads all partitions of the topic, and pauses after each poll that has returned records. */
  static void startConsumer(Workload workload, String topic, int pauseMs) {
    var settings = settings(workload.clientId());
    settings.put("auto.offset.reset", "earliest");
    // A poll returns a whole fetch, so that there is one pause for each fetch.
    settings.put("max.poll.records", Integer.MAX_VALUE);
    var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
    consumer.assign(IntStream.range(0, PARTITIONS).mapToObj(index -> new TopicPartition(topic, index)).toList());
    start(() -> {
      for (; ; ) {
        var records = consumer.poll(Duration.ofSeconds(1));
        workload.bytes().addAndGet((long) VALUE_BYTES * records.count());
        if (!records.isEmpty()) Thread.sleep(pauseMs);
      }
    });
  }

  static KafkaProducer<byte[], byte[]> producer(String clientId) {
    return new KafkaProducer<>(settings(clientId), new ByteArraySerializer(), new ByteArraySerializer());
  }

  static Map<String, Object> settings(String clientId) {
    return new HashMap<>(Map.of("bootstrap.servers", address, "client.id", clientId));
  }

  static void start(Callable<Void> loop) {
    new Thread(() -> {
      try {
        loop.call();
      } catch (Exception error) {
        fail(error);
      }
    }).start();
  }

  static void fail(Throwable error) {
    error.printStackTrace();
    Runtime.getRuntime().halt(1);
  }
}
