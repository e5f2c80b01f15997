import com.fasterxml.jackson.annotation.JsonInclude;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndTimestamp;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.header.internals.RecordHeader;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** Answers the requests that `kafka-clients.ts` describes, with Kafka's Java client. */
public final class Client {
  record Header(String name, byte[] value) {}

  @JsonInclude(JsonInclude.Include.ALWAYS)
  record Entry(
      Integer partition, long offset, Long time, byte[] key, byte[] value, List<Header> headers) {}

  private static final ObjectMapper JSON = new ObjectMapper();
  private static final long PATIENCE_MS = 60_000;
  private static Load load;

  public static void main(String[] args) throws Exception {
    BufferedReader requests = new BufferedReader(new InputStreamReader(System.in));
    for (String line; (line = requests.readLine()) != null; ) {
      Object answer;
      try {
        answer = answer(JSON.readTree(line));
      } catch (Exception error) {
        Throwable cause = error.getCause() == null ? error : error.getCause();
        answer = Map.of("error", cause.getClass().getSimpleName() + ": " + cause.getMessage());
      }
      System.out.println(JSON.writeValueAsString(answer));
    }
    System.exit(0);
  }

  private static Object answer(JsonNode request) throws Exception {
    switch (request.get("do").asText()) {
      case "produce":
        return produce(request);
      case "read":
        return read(request);
      case "offsetsAt":
        return offsetsAt(request);
      case "load":
        load = new Load(request);
        return Map.of();
      case "progress":
        return load.progress(request.get("count").asInt());
      case "stop":
        return load.stop();
      default:
        throw new IllegalArgumentException("unknown request " + request);
    }
  }

  private static KafkaProducer<byte[], byte[]> producer(JsonNode request, Map<String, ?> more) {
    Map<String, Object> settings = new HashMap<>(more);
    settings.put("bootstrap.servers", request.get("servers").asText());
    settings.put("compression.type", request.path("codec").asText("none"));
    settings.put("enable.idempotence", request.path("idempotent").asBoolean(true));
    return new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
  }

  private static KafkaConsumer<byte[], byte[]> consumer(JsonNode request) {
    Map<String, Object> settings = new HashMap<>();
    settings.put("bootstrap.servers", request.get("servers").asText());
    settings.put("auto.offset.reset", request.path("reset").asText("none"));
    settings.put("enable.auto.commit", false);
    return new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
  }

  private static Object produce(JsonNode request) throws Exception {
    String topic = request.get("topic").asText();
    // Everything is sent in as few batches as possible.
    long waitMs = request.path("topicWaitMs").asLong(PATIENCE_MS);
    Map<String, Object> settings = Map.of("linger.ms", 50, "max.block.ms", waitMs);
    List<Future<RecordMetadata>> sent = new ArrayList<>();
    try (KafkaProducer<byte[], byte[]> producer = producer(request, settings)) {
      for (JsonNode node : request.get("records")) {
        Entry entry = JSON.treeToValue(node, Entry.class);
        ProducerRecord<byte[], byte[]> record =
            new ProducerRecord<>(topic, entry.partition, entry.time, entry.key, entry.value);
        for (Header header : entry.headers) {
          record.headers().add(new RecordHeader(header.name, header.value));
        }
        sent.add(producer.send(record));
      }
      producer.flush();
    }
    List<long[]> places = new ArrayList<>();
    for (Future<RecordMetadata> each : sent) {
      places.add(new long[] {each.get().partition(), each.get().offset()});
    }
    return Map.of("places", places);
  }

  private static Object read(JsonNode request) {
    int count = request.get("count").asInt();
    List<Entry> entries = new ArrayList<>();
    try (KafkaConsumer<byte[], byte[]> consumer = consumer(request)) {
      assign(consumer, request);
      long end = System.currentTimeMillis() + PATIENCE_MS;
      while (entries.size() < count) {
        if (System.currentTimeMillis() > end) {
          throw new IllegalStateException("only " + entries.size() + " records arrived");
        }
        for (ConsumerRecord<byte[], byte[]> record : consumer.poll(Duration.ofSeconds(1))) {
          List<Header> headers = new ArrayList<>();
          record.headers().forEach((each) -> headers.add(new Header(each.key(), each.value())));
          entries.add(
              new Entry(
                  record.partition(),
                  record.offset(),
                  record.timestamp(),
                  record.key(),
                  record.value(),
                  headers));
        }
      }
    }
    return Map.of("records", entries);
  }

  private static void assign(KafkaConsumer<byte[], byte[]> consumer, JsonNode request) {
    String topic = request.get("topic").asText();
    List<TopicPartition> partitions = new ArrayList<>();
    JsonNode from = request.get("from");
    for (int at = 0; at < from.size(); at++) partitions.add(new TopicPartition(topic, at));
    consumer.assign(partitions);
    for (TopicPartition each : partitions) {
      consumer.seek(each, from.get(each.partition()).asLong());
    }
  }

  private static Object offsetsAt(JsonNode request) {
    TopicPartition partition = new TopicPartition(request.get("topic").asText(), 0);
    List<Long> offsets = new ArrayList<>();
    try (KafkaConsumer<byte[], byte[]> consumer = consumer(request)) {
      for (JsonNode time : request.get("times")) {
        OffsetAndTimestamp found =
            consumer.offsetsForTimes(Map.of(partition, time.asLong())).get(partition);
        offsets.add(found == null ? -1 : found.offset());
      }
    }
    return Map.of("offsets", offsets);
  }

  /** Sends numbers to all partitions in turn, and reads them, until `stop`. */
  private static final class Load {
    private static final int IN_FLIGHT = 64;
    /** The time between two records, which leaves processor time for the servers. */
    private static final long PAUSE_MS = 2;

    private final JsonNode request;
    private final int partitions;
    private final List<long[]> acknowledged = new ArrayList<>();
    private final List<String> failed = new ArrayList<>();
    private final List<long[]> read = new ArrayList<>();
    private final CompletableFuture<Void> written;
    private final CompletableFuture<Void> followed;
    private volatile boolean isStopping;

    Load(JsonNode request) {
      this.request = request;
      this.partitions = request.get("from").size();
      this.written = CompletableFuture.runAsync(this::write, (each) -> new Thread(each).start());
      this.followed = CompletableFuture.runAsync(this::follow, (each) -> new Thread(each).start());
    }

    private void write() {
      String topic = request.get("topic").asText();
      Semaphore free = new Semaphore(IN_FLIGHT);
      // Small batches, so that several are in flight when the leader is killed.
      try (KafkaProducer<byte[], byte[]> producer = producer(request, Map.of("batch.size", 256))) {
        for (long n = 0; !isStopping; n++) {
          long number = n;
          byte[] value = Long.toString(n).getBytes();
          free.acquireUninterruptibly();
          LockSupport.parkNanos(TimeUnit.MILLISECONDS.toNanos(PAUSE_MS));
          producer.send(
              new ProducerRecord<>(topic, (int) (n % partitions), null, value),
              (place, error) -> {
                free.release();
                if (error == null) acknowledge(place.partition(), place.offset(), number);
                else failed.add(number + ": " + error);
              });
        }
      }
    }

    private synchronized void acknowledge(int partition, long offset, long number) {
      acknowledged.add(new long[] {partition, offset, number});
      notifyAll();
    }

    private void follow() {
      try (KafkaConsumer<byte[], byte[]> consumer = consumer(request)) {
        assign(consumer, request);
        for (long end = Long.MAX_VALUE; ; ) {
          for (ConsumerRecord<byte[], byte[]> record : consumer.poll(Duration.ofMillis(100))) {
            long number = Long.parseLong(new String(record.value()));
            read.add(new long[] {record.partition(), record.offset(), number});
          }
          if (!written.isDone()) continue;
          if (end == Long.MAX_VALUE) end = System.currentTimeMillis() + PATIENCE_MS;
          Map<TopicPartition, Long> ends = consumer.endOffsets(consumer.assignment());
          if (ends.entrySet().stream()
              .allMatch((each) -> consumer.position(each.getKey()) >= each.getValue())) return;
          if (System.currentTimeMillis() > end) {
            throw new IllegalStateException("the consumer does not reach the end " + ends);
          }
        }
      }
    }

    /** Answers after `count` further acknowledgements. */
    synchronized Object progress(int count) throws Exception {
      int wanted = acknowledged.size() + count;
      long end = System.currentTimeMillis() + PATIENCE_MS;
      while (acknowledged.size() < wanted) {
        long left = end - System.currentTimeMillis();
        if (left <= 0 || written.isDone()) {
          throw new IllegalStateException("no more records are acknowledged: " + failed);
        }
        wait(Math.min(left, 1_000));
      }
      return Map.of("acknowledged", acknowledged.size());
    }

    Object stop() throws Exception {
      isStopping = true;
      written.get(2 * PATIENCE_MS, TimeUnit.MILLISECONDS);
      followed.get(2 * PATIENCE_MS, TimeUnit.MILLISECONDS);
      return Map.of("acknowledged", acknowledged, "failed", failed, "read", read);
    }
  }
}
