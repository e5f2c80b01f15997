import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

public class Read {
  public static void main(String[] args) {
    Map<String, Object> settings = new HashMap<>();
    settings.put("bootstrap.servers", args[args.length - 1]);
    settings.put("group.id", args[0]);
    settings.put("client.id", args[0]);
    settings.put("auto.offset.reset", "earliest");
    for (int at = 1; at < args.length - 1; at++) {
      String[] setting = args[at].split("=");
      settings.put(setting[0], setting[1]);
    }
    var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
    consumer.subscribe(List.of("orders"));
    while (true) {
      for (var record : consumer.poll(Duration.ofSeconds(1))) System.out.println(record.value());
    }
  }
}
