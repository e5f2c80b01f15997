import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Arrays;
import java.util.Base64;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.atomic.AtomicReference;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.Callback;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Uses a server through Kafka's own client. The same process measures both servers, so both profit
 * from the same compiled code. Each line of standard input is a command, and is answered by one
 * line: "ok" and a result, or "failed" and the reason.
 */
public final class KafkaDriver {
  private static final int VALUE_BYTES = 100;
  private static final int VALUES = 4_000;
  private static final int KIB = 1_024;
  private static final int KIB_BATCH_BYTES = 131_072;
  /** The pause between two records of the permanent topic. */
  private static final long KEPT_PAUSE_NANOS = 100_000_000L;
  private static final Duration SILENT_MAX = Duration.ofSeconds(30);
  private static final long START_NANOS_MAX = 60_000_000_000L;
  private static final long CONNECT_PAUSE_MS = 2;

  private static final byte[][] POOL = new byte[VALUES][];
  private static final byte[][] LINES = new byte[VALUES][];
  private static final byte[][] KIB_POOL = new byte[VALUES][];
  private static final Map<String, KafkaProducer<byte[], byte[]>> producers = new HashMap<>();
  /** The folders with certificates, by the addresses that need them. */
  private static final Map<String, String> certificates = new HashMap<>();
  private static final ExecutorService threads = Executors.newCachedThreadPool();

  public static void main(String[] args) throws IOException {
    for (int n = 0; n < VALUES; n++) POOL[n] = value(n, VALUE_BYTES);
    for (int n = 0; n < VALUES; n++) KIB_POOL[n] = value(n, KIB);
    for (int n = 0; n < VALUES; n++) LINES[n] = asLine(POOL[n]);
    BufferedReader commands = new BufferedReader(new InputStreamReader(System.in));
    for (String line = commands.readLine(); line != null; line = commands.readLine()) {
      String answer;
      try {
        answer = "ok " + run(line.split(" "));
      } catch (Exception error) {
        answer = "failed " + error.toString().replace('\n', ' ');
      }
      System.out.println(answer);
    }
    // Without waiting for servers that have ended already.
    System.exit(0);
  }

  private static String run(String[] words) throws Exception {
    String address = words[1];
    String topic = words[2];
    switch (words[0]) {
      case "secure":
        certificates.put(address, new String(Base64.getDecoder().decode(words[2]), StandardCharsets.UTF_8));
        return address;
      case "brokers":
        return brokers(address, Integer.parseInt(words[2]));
      case "latency":
        return latency(address, topic, Integer.parseInt(words[3]), Integer.parseInt(words[4]));
      case "create":
        return create(address, topic, Integer.parseInt(words[3]), Arrays.copyOfRange(words, 4, words.length));
      case "fill":
        return fill(address, topic, Integer.parseInt(words[3]));
      case "flood":
        return flood(address, topic, words[3], Integer.parseInt(words[4]), Integer.parseInt(words[5]));
      case "committed":
        return committed(address, topic, Integer.parseInt(words[3]));
      case "produce":
        return produce(address, topic, Integer.parseInt(words[3]), Integer.parseInt(words[4]));
      case "read":
        return read(address, topic, Integer.parseInt(words[3]), null);
      case "check":
        byte[][] values = Boolean.parseBoolean(words[4]) ? LINES : POOL;
        return read(address, topic, Integer.parseInt(words[3]), values);
      case "first":
        return first(address, topic);
      default:
        throw new IllegalArgumentException("unknown command " + words[0]);
    }
  }

  /** Each setting is "name=value". */
  private static String create(String address, String topic, int partitions, String[] settings)
      throws Exception {
    try (Admin admin = Admin.create(settingsOf(address))) {
      NewTopic created = new NewTopic(topic, Optional.of(partitions), Optional.empty());
      Map<String, String> configs = new HashMap<>();
      for (String each : settings) configs.put(each.split("=")[0], each.split("=")[1]);
      admin.createTopics(List.of(created.configs(configs))).all().get();
      return topic;
    }
  }

  /** Appends values in the order of their numbers. Returns the seconds until all are acknowledged. */
  private static String produce(String address, String topic, int from, int to) throws Exception {
    KafkaProducer<byte[], byte[]> producer =
        producers.computeIfAbsent(address, KafkaDriver::producerOf);
    // Creates the topic if it does not exist.
    producer.partitionsFor(topic);
    AtomicReference<Exception> failure = new AtomicReference<>();
    long start = System.nanoTime();
    for (int n = from; n < to; n++) {
      ProducerRecord<byte[], byte[]> record = new ProducerRecord<>(topic, POOL[n % VALUES]);
      producer.send(record, (metadata, error) -> {
        if (error != null) failure.set(error);
      });
    }
    producer.flush();
    double seconds = (System.nanoTime() - start) / 1e9;
    if (failure.get() != null) throw failure.get();
    return Double.toString(seconds);
  }

  /** Appends records of 1 KiB to all partitions. */
  private static String fill(String address, String topic, int count) throws Exception {
    Acknowledgements acknowledged = new Acknowledgements();
    try (KafkaProducer<byte[], byte[]> producer = kibProducerOf(address)) {
      for (int n = 0; n < count; n++) {
        producer.send(new ProducerRecord<>(topic, KIB_POOL[n % VALUES]), acknowledged);
      }
    }
    return Long.toString(acknowledged.count());
  }

  /**
   * Appends records of 1 KiB to all partitions as fast as possible, and ten small ones a second to
   * `kept`. Returns the acknowledgements per second after the warm-up, and the records of both topics.
   */
  private static String flood(String address, String topic, String kept, int warmUpMs, int forMs)
      throws Exception {
    Acknowledgements acknowledged = new Acknowledgements();
    Acknowledgements keptAcknowledged = new Acknowledgements();
    double perSecond = 0;
    try (KafkaProducer<byte[], byte[]> producer = kibProducerOf(address)) {
      int sent = 0;
      long keptAt = System.nanoTime();
      for (int ms : new int[] {warmUpMs, forMs}) {
        long before = acknowledged.count();
        long start = System.nanoTime();
        for (long now = start; now - start < ms * 1_000_000L; now = System.nanoTime()) {
          producer.send(new ProducerRecord<>(topic, KIB_POOL[sent++ % VALUES]), acknowledged);
          if (now < keptAt) continue;
          producer.send(new ProducerRecord<>(kept, POOL[0]), keptAcknowledged);
          keptAt = now + KEPT_PAUSE_NANOS;
        }
        perSecond = (acknowledged.count() - before) * 1e9 / (System.nanoTime() - start);
      }
    }
    return perSecond + " " + acknowledged.count() + " " + keptAcknowledged.count();
  }

  private static final class Acknowledgements implements Callback {
    private final AtomicLong count = new AtomicLong();
    private volatile Exception failure;

    @Override
    public void onCompletion(RecordMetadata metadata, Exception error) {
      if (error == null) count.incrementAndGet();
      else failure = error;
    }

    /** Throws if a record has failed. */
    long count() throws Exception {
      if (failure != null) throw failure;
      return count.get();
    }
  }

  /** Fails unless each partition has `count` committed records. */
  private static String committed(String address, String topic, int count) {
    Map<String, Object> settings = Map.of(
        "bootstrap.servers", address,
        "enable.auto.commit", false,
        "key.deserializer", ByteArrayDeserializer.class,
        "value.deserializer", ByteArrayDeserializer.class);
    Map<String, Object> filtering = new HashMap<>(settings);
    filtering.put("isolation.level", "read_committed");
    try (KafkaConsumer<byte[], byte[]> all = new KafkaConsumer<>(settings);
        KafkaConsumer<byte[], byte[]> consumer = new KafkaConsumer<>(filtering)) {
      List<TopicPartition> partitions = partitionsOf(consumer, topic);
      // The high watermarks, because Kafka writes the markers after it has acknowledged a commit.
      Map<TopicPartition, Long> ends = all.endOffsets(partitions);
      consumer.assign(partitions);
      consumer.seekToBeginning(partitions);
      int[] counts = new int[partitions.size()];
      long end = System.nanoTime() + SILENT_MAX.toNanos();
      while (partitions.stream().anyMatch(each -> consumer.position(each) < ends.get(each))) {
        if (System.nanoTime() > end) throw new IllegalStateException("a transaction is open");
        for (var record : consumer.poll(Duration.ofMillis(100))) counts[record.partition()]++;
      }
      for (int each : counts) {
        if (each != count) throw new IllegalStateException("a partition has " + each + " records");
      }
      return topic;
    }
  }

  /**
   * Reads all partitions from their start. Returns the seconds until `count` records are received.
   * Compares them with `values`, unless that is null.
   */
  private static String read(String address, String topic, int count, byte[][] values) {
    try (KafkaConsumer<byte[], byte[]> consumer = consumerOf(address)) {
      List<TopicPartition> partitions = partitionsOf(consumer, topic);
      consumer.assign(partitions);
      consumer.seekToBeginning(partitions);
      long start = System.nanoTime();
      int received = 0;
      while (received < count) {
        var records = consumer.poll(SILENT_MAX);
        if (records.isEmpty()) throw new IllegalStateException("only " + received + " records");
        for (ConsumerRecord<byte[], byte[]> record : records) {
          if (values != null) check(record, received, values);
          received++;
        }
      }
      return Double.toString((System.nanoTime() - start) / 1e9);
    }
  }

  private static List<TopicPartition> partitionsOf(KafkaConsumer<?, ?> consumer, String topic) {
    return consumer.partitionsFor(topic).stream()
        .map(each -> new TopicPartition(topic, each.partition()))
        .toList();
  }

  private static void check(ConsumerRecord<byte[], byte[]> record, int expected, byte[][] values) {
    boolean isEqual = Arrays.equals(record.value(), values[expected % VALUES]);
    if (record.offset() == expected && isEqual) return;
    throw new IllegalStateException("offset " + record.offset() + " is not record " + expected);
  }

  /**
   * Returns the 99th percentile in milliseconds. A record's time begins when it is due, so a
   * producer that is blocked does not hide the delay.
   */
  private static String latency(String address, String topic, int perSecond, int seconds)
      throws Exception {
    KafkaProducer<byte[], byte[]> producer =
        producers.computeIfAbsent(address, KafkaDriver::producerOf);
    try (KafkaConsumer<byte[], byte[]> consumer = consumerOf(address)) {
      TopicPartition partition = new TopicPartition(topic, 0);
      consumer.assign(List.of(partition));
      consumer.seek(partition, producer.send(new ProducerRecord<>(topic, POOL[0])).get().offset());
      consumer.poll(SILENT_MAX);
      long[] times = new long[perSecond * seconds];
      long stepNanos = 1_000_000_000L / perSecond;
      long start = System.nanoTime();
      var sending = threads.submit(() -> {
        for (int n = 0; n < times.length; n++) {
          while (System.nanoTime() < start + n * stepNanos) Thread.sleep(1);
          producer.send(new ProducerRecord<>(topic, POOL[n % VALUES]));
        }
        return null;
      });
      for (int n = 0; n < times.length; ) {
        int end = n + consumer.poll(SILENT_MAX).count();
        if (end == n) throw new IllegalStateException("only " + n + " records");
        for (long now = System.nanoTime(); n < end; n++) times[n] = now - start - n * stepNanos;
      }
      sending.get();
      Arrays.sort(times);
      return Double.toString(times[times.length * 99 / 100] / 1e6);
    }
  }

  private static String brokers(String address, int count) throws Exception {
    long end = System.nanoTime() + START_NANOS_MAX;
    try (Admin admin = Admin.create(settingsOf(address))) {
      while (admin.describeCluster().nodes().get().size() < count) {
        if (System.nanoTime() > end) throw new IllegalStateException("brokers are missing");
        Thread.sleep(100);
      }
      return address;
    }
  }

  /** Waits for a server that is starting, and appends one record to a new topic. */
  private static String first(String address, String topic) throws Exception {
    awaitPort(address);
    try (KafkaProducer<byte[], byte[]> producer = producerOf(address)) {
      return Long.toString(producer.send(new ProducerRecord<>(topic, POOL[0])).get().offset());
    }
  }

  /** Connects often, because the client itself would wait up to a second between its attempts. */
  private static void awaitPort(String address) throws Exception {
    String[] parts = address.split(":");
    long end = System.nanoTime() + START_NANOS_MAX;
    while (System.nanoTime() < end) {
      try (Socket socket = new Socket()) {
        socket.connect(new InetSocketAddress(parts[0], Integer.parseInt(parts[1])));
        return;
      } catch (IOException error) {
        Thread.sleep(CONNECT_PAUSE_MS);
      }
    }
    throw new IllegalStateException(address + " accepts no connections");
  }

  private static KafkaProducer<byte[], byte[]> producerOf(String address) {
    Map<String, Object> settings = settingsOf(address);
    settings.put("acks", "all");
    return new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
  }

  private static KafkaProducer<byte[], byte[]> kibProducerOf(String address) {
    Map<String, Object> settings = settingsOf(address);
    settings.putAll(Map.of("acks", "all", "batch.size", KIB_BATCH_BYTES));
    return new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
  }

  private static KafkaConsumer<byte[], byte[]> consumerOf(String address) {
    Map<String, Object> settings = settingsOf(address);
    settings.put("enable.auto.commit", false);
    return new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
  }

  private static Map<String, Object> settingsOf(String address) {
    Map<String, Object> settings = new HashMap<>(Map.of("bootstrap.servers", address));
    String folder = certificates.get(address);
    if (folder == null) return settings;
    settings.putAll(Map.of(
        "security.protocol", "SSL",
        "ssl.truststore.type", "PEM",
        "ssl.truststore.location", folder + "/ca.pem",
        "ssl.keystore.type", "PEM",
        "ssl.keystore.location", folder + "/client.pem"));
    return settings;
  }

  /** A value as `kafka-kcat.ts` sends it. */
  private static byte[] asLine(byte[] value) {
    byte[] line = value.clone();
    for (int at = 0; at < line.length; at++) if (line[at] == '\n') line[at] = ' ';
    return line;
  }

  /** Begins with the same bytes as `valueOf` in `values.ts`. */
  private static byte[] value(int n, int bytes) {
    byte[] value = new byte[bytes];
    int word = (int) ((n + 1) * 2_654_435_761L);
    for (int at = 0; at < bytes; at += 4) {
      word = word * 1_664_525 + 1_013_904_223;
      for (int part = 0; part < 4; part++) value[at + part] = (byte) (word >>> (8 * part));
    }
    return value;
  }
}
