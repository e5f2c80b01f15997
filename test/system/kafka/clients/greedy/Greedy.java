import java.time.Duration;
import java.util.Collection;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** Produces or consumes as fast as it can, with default settings. `quotas.prove.ts` describes its output. */
public class Greedy {
  static final AtomicLong bytes = new AtomicLong();

  public static void main(String[] args) {
    var settings = new Properties();
    settings.put("bootstrap.servers", args[1]);
    settings.put("client.id", args[3]);
    var reporter = new Thread(Greedy::report);
    reporter.setDaemon(true);
    reporter.start();
    if (args[0].equals("produce")) produce(settings, args[2]);
    else consume(settings, args[2], args[3]);
  }

  static void report() {
    try {
      for (; ; Thread.sleep(100)) System.out.println("bytes " + bytes.get());
    } catch (InterruptedException e) {
      // The program is ending.
    }
  }

  static void produce(Properties settings, String topic) {
    var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
    var value = new byte[1000];
    for (; ; ) {
      producer.send(
          new ProducerRecord<>(topic, value),
          (metadata, error) -> {
            if (error == null) bytes.addAndGet(value.length);
            else System.out.println("error " + error);
          });
    }
  }

  static void consume(Properties settings, String topic, String group) {
    settings.put("group.id", group);
    settings.put("auto.offset.reset", "earliest");
    var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
    consumer.subscribe(
        List.of(topic),
        new ConsumerRebalanceListener() {
          public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
            System.out.println("assigned");
          }

          public void onPartitionsRevoked(Collection<TopicPartition> partitions) {}
        });
    for (; ; ) {
      for (var record : consumer.poll(Duration.ofMillis(100))) bytes.addAndGet(record.value().length);
    }
  }
}
