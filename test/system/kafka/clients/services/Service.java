import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** An application with the default settings of the Java client. `runbooks.ts` describes its output. */
public final class Service {
  private static final long PAUSE_MS = 20;
  private static final long ADMIN_PAUSE_MS = 500;

  public static void main(String[] args) {
    Map<String, Object> servers = Map.of("bootstrap.servers", args[0]);
    String topic = args[1];
    Thread.setDefaultUncaughtExceptionHandler(
        (thread, error) -> {
          error.printStackTrace();
          System.exit(1);
        });
    new Thread(() -> produce(servers, topic)).start();
    new Thread(() -> administer(servers, topic)).start();
    Map<String, Object> member =
        Map.of("bootstrap.servers", args[0], "group.id", topic, "auto.offset.reset", "earliest");
    var consumer = new KafkaConsumer<>(member, new StringDeserializer(), new StringDeserializer());
    consumer.subscribe(List.of(topic));
    while (true) {
      for (var record : consumer.poll(Duration.ofSeconds(1))) say("read " + record.value());
    }
  }

  private static void produce(Map<String, Object> servers, String topic) {
    var producer = new KafkaProducer<>(servers, new StringSerializer(), new StringSerializer());
    for (long number = 0; ; number++) {
      String value = Long.toString(number);
      producer.send(
          new ProducerRecord<>(topic, value, value),
          (place, error) -> say(error == null ? "acknowledged " + value : "failed " + error));
      pause(PAUSE_MS);
    }
  }

  private static void administer(Map<String, Object> servers, String topic) {
    Admin admin = Admin.create(servers);
    while (true) {
      try {
        // A call that asks a server which has just died lasts for a minute.
        admin.describeTopics(List.of(topic)).allTopicNames().get(5, TimeUnit.SECONDS);
        var groups = admin.listGroups().all().get(5, TimeUnit.SECONDS);
        if (groups.stream().anyMatch((group) -> group.groupId().equals(topic))) say("listed");
      } catch (Exception error) {
        say("failed " + error);
      }
      pause(ADMIN_PAUSE_MS);
    }
  }

  private static void say(String line) {
    System.out.println(line.replace('\n', ' '));
  }

  private static void pause(long ms) {
    try {
      Thread.sleep(ms);
    } catch (InterruptedException error) {
      throw new IllegalStateException(error);
    }
  }
}
