import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.atomic.AtomicReference;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Writes and reads a backlog of single-record batches that are interleaved across many partitions.
 * The commands and their responses are lines, as in KafkaDriver. Each command begins with the
 * address, the number of topics, their partitions, and the records of each partition.
 */
public final class BacklogDriver {
  private static final byte[] VALUE = new byte[500];
  private static final Duration SILENT_MAX = Duration.ofSeconds(30);
  private static final ExecutorService threads = Executors.newCachedThreadPool();

  private record Backlog(String address, int topics, int partitions, int records) {
    TopicPartition partitionAt(int at) {
      return new TopicPartition("backlog-" + at / partitions, at % partitions);
    }
  }

  public static void main(String[] args) throws IOException {
    BufferedReader commands = new BufferedReader(new InputStreamReader(System.in));
    for (String line = commands.readLine(); line != null; line = commands.readLine()) {
      try {
        System.out.println("ok " + run(line.split(" ")));
      } catch (Exception error) {
        System.out.println("failed " + error.toString().replace('\n', ' '));
      }
    }
    System.exit(0);
  }

  private static String run(String[] words) throws Exception {
    int[] numbers = new int[words.length];
    for (int at = 2; at < words.length; at++) numbers[at] = Integer.parseInt(words[at]);
    Backlog backlog = new Backlog(words[1], numbers[2], numbers[3], numbers[4]);
    return switch (words[0]) {
      case "fill" -> fill(backlog);
      case "read" -> read(backlog, numbers[5], numbers[6]);
      default -> throw new IllegalArgumentException("unknown command " + words[0]);
    };
  }

  private static String fill(Backlog backlog) throws Exception {
    List<NewTopic> topics = new ArrayList<>();
    for (int at = 0; at < backlog.topics; at++) {
      topics.add(new NewTopic("backlog-" + at, backlog.partitions, (short) 1));
    }
    try (Admin admin = Admin.create(Map.of("bootstrap.servers", backlog.address))) {
      admin.createTopics(topics).all().get();
    }
    // The small buffer keeps the partitions close together, as a steady rate would.
    Map<String, Object> settings =
        Map.of("bootstrap.servers", backlog.address, "batch.size", 0, "buffer.memory", 1 << 20);
    AtomicReference<Exception> failure = new AtomicReference<>();
    int width = backlog.topics * backlog.partitions;
    try (var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer())) {
      for (int n = 0; n < width * backlog.records; n++) {
        TopicPartition to = backlog.partitionAt(n % width);
        producer.send(new ProducerRecord<>(to.topic(), to.partition(), null, VALUE), (metadata, error) -> {
          if (error != null) failure.set(error);
        });
        // Kafka rejects the first batches of a new partition, and later ones must not overtake them.
        if (n == width - 1) producer.flush();
      }
    }
    if (failure.get() != null) throw failure.get();
    return "filled";
  }

  /** Divides the first partitions among consumers on separate connections. Returns the seconds that they need. */
  private static String read(Backlog backlog, int partitions, int members) throws Exception {
    List<KafkaConsumer<byte[], byte[]>> consumers = new ArrayList<>();
    List<Callable<Void>> reads = new ArrayList<>();
    try {
      for (int member = 0; member < members; member++) {
        List<TopicPartition> own = new ArrayList<>();
        for (int at = member * partitions / members; at < (member + 1) * partitions / members; at++) {
          own.add(backlog.partitionAt(at));
        }
        Map<String, Object> settings = Map.of("bootstrap.servers", backlog.address);
        var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        consumers.add(consumer);
        consumer.assign(own);
        consumer.beginningOffsets(own).forEach(consumer::seek);
        reads.add(() -> {
          for (int left = own.size() * backlog.records; left > 0;) {
            int count = consumer.poll(SILENT_MAX).count();
            if (count == 0) throw new IllegalStateException(left + " records are missing");
            left -= count;
          }
          return null;
        });
      }
      long start = System.nanoTime();
      for (var each : threads.invokeAll(reads)) each.get();
      return Double.toString((System.nanoTime() - start) / 1e9);
    } finally {
      // Otherwise each one waits for its last fetch.
      for (var consumer : consumers) consumer.close(Duration.ZERO);
    }
  }
}
