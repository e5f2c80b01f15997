import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

public class Copy {
  public static void main(String[] args) throws Exception {
    Map<String, Object> settings =
        Map.of("bootstrap.servers", args[0], "group.id", "copy", "auto.offset.reset", "earliest");
    var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
    var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
    consumer.subscribe(List.of("orders"));
    while (true) {
      for (var record : consumer.poll(Duration.ofSeconds(1))) {
        System.out.println(record.value());
        producer.send(new ProducerRecord<>("copies", record.value())).get();
      }
    }
  }
}
