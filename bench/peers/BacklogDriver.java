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
import java.util.function.Consumer;
import java.util.stream.IntStream;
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
 * A further topic with one partition gets a record for each 100 of those.
 * The commands and their responses are lines, as in KafkaDriver. Each command begins with the
 * address, the number of topics, their partitions, and the records of each partition.
 */
public final class BacklogDriver {
  private static final byte[] VALUE = new byte[500];
  private static final TopicPartition RARE = new TopicPartition("backlog-rare", 0);
  private static final int RARE_EVERY = 100;
  private static final Duration SILENT_MAX = Duration.ofSeconds(30);
  private static final ExecutorService threads = Executors.newCachedThreadPool();

  private record Backlog(String address, int topics, int partitions, int records) {
    TopicPartition partitionAt(int at) {
      return new TopicPartition("backlog-" + at / partitions, at % partitions);
    }

    List<TopicPartition> first(int count) {
      return IntStream.range(0, count).mapToObj(this::partitionAt).toList();
    }

    int total() {
      return topics * partitions * records;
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
      case "pad" -> pad(backlog, numbers[5]);
      case "read" -> read(backlog.address, backlog.first(numbers[5]), backlog.records, numbers[6]);
      case "read-rare" -> read(backlog.address, List.of(RARE), backlog.total() / RARE_EVERY, 1);
      default -> throw new IllegalArgumentException("unknown command " + words[0]);
    };
  }

  private static String fill(Backlog backlog) throws Exception {
    List<NewTopic> topics = new ArrayList<>(List.of(new NewTopic(RARE.topic(), 1, (short) 1)));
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
      Consumer<TopicPartition> send = to ->
          producer.send(new ProducerRecord<>(to.topic(), to.partition(), null, VALUE), (metadata, error) -> {
            if (error != null) failure.set(error);
          });
      for (int n = 0; n < backlog.total(); n++) {
        send.accept(backlog.partitionAt(n % width));
        if (n % RARE_EVERY == RARE_EVERY - 1) send.accept(RARE);
        // Kafka rejects the first batches of a new partition, and later ones must not overtake them.
        if (n == width - 1) producer.flush();
      }
    }
    if (failure.get() != null) throw failure.get();
    return "filled";
  }

  /** Appends this many MiB to another topic. */
  private static String pad(Backlog backlog, int mebibytes) throws Exception {
    Map<String, Object> settings = Map.of("bootstrap.servers", backlog.address);
    try (Admin admin = Admin.create(settings);
        var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer())) {
      admin.createTopics(List.of(new NewTopic("padding", 1, (short) 1))).all().get();
      byte[] value = new byte[1 << 19];
      for (int n = 0; n < 2 * mebibytes; n++) producer.send(new ProducerRecord<>("padding", value)).get();
    }
    return "padded";
  }

  /** Divides partitions among consumers on separate connections. Returns the seconds that they need. */
  private static String read(String address, List<TopicPartition> partitions, int records, int members)
      throws Exception {
    List<KafkaConsumer<byte[], byte[]>> consumers = new ArrayList<>();
    List<Callable<Void>> reads = new ArrayList<>();
    try {
      for (int member = 0; member < members; member++) {
        int size = partitions.size();
        List<TopicPartition> own = partitions.subList(member * size / members, (member + 1) * size / members);
        Map<String, Object> settings = Map.of("bootstrap.servers", address);
        var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        consumers.add(consumer);
        consumer.assign(own);
        consumer.beginningOffsets(own).forEach(consumer::seek);
        reads.add(() -> {
          for (int left = own.size() * records; left > 0;) {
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
