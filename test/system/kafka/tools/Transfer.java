import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Books transfers between accounts with the Java client. `transfers.ts` describes the program. */
public final class Transfer {
  private static final int ABORT_EVERY = 4;

  public static void main(String[] args) {
    Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
      error.printStackTrace();
      System.exit(1);
    });
    Map<String, Object> settings = new HashMap<>();
    settings.put("bootstrap.servers", args[0]);
    settings.put("transactional.id", args[1]);
    settings.put("group.id", "bank");
    settings.put("session.timeout.ms", 6_000);
    settings.put("heartbeat.interval.ms", 500);
    settings.put("auto.offset.reset", "earliest");
    settings.put("enable.auto.commit", false);
    settings.put("isolation.level", "read_committed");
    settings.put("max.poll.records", 10);
    var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
    producer.initTransactions();
    var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
    consumer.subscribe(List.of("transfers"));
    for (int count = 1; ; ) {
      var transfers = consumer.poll(Duration.ofSeconds(1));
      if (transfers.isEmpty()) continue;
      if (count++ % ABORT_EVERY == 0) {
        book(producer, consumer, transfers);
        producer.abortTransaction();
      }
      book(producer, consumer, transfers);
      producer.commitTransaction();
      System.out.println("committed");
    }
  }

  private static void book(
      KafkaProducer<String, String> producer,
      KafkaConsumer<String, String> consumer,
      ConsumerRecords<String, String> transfers) {
    producer.beginTransaction();
    // Separate requests, so that a kill can come between the two halves of a transfer.
    for (int side = 1; side <= 2; side++) {
      for (var transfer : transfers) {
        String[] words = transfer.value().split(" ");
        String entry = words[0] + (side == 1 ? " -" : " ") + words[3];
        producer.send(new ProducerRecord<>("entries", words[side], entry));
      }
      producer.flush();
    }
    producer.sendOffsetsToTransaction(transfers.nextOffsets(), consumer.groupMetadata());
  }
}
