import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** An application with the Java client's built-in OIDC login. `services.ts` describes its input and output. */
public final class Service {
  private static final long PAUSE_MS = 100;
  private static final String PACKAGE = "org.apache.kafka.common.security.oauthbearer.";

  public static void main(String[] args) {
    String name = args[0];
    System.setProperty("org.apache.kafka.sasl.oauthbearer.allowed.urls", args[3]);
    Map<String, Object> settings = new HashMap<>();
    settings.put("client.id", name);
    settings.put("bootstrap.servers", args[1]);
    settings.put("security.protocol", "SASL_SSL");
    settings.put("ssl.truststore.type", "PEM");
    settings.put("ssl.truststore.location", args[2]);
    settings.put("sasl.mechanism", "OAUTHBEARER");
    settings.put("sasl.jaas.config", PACKAGE + "OAuthBearerLoginModule required;");
    settings.put("sasl.login.callback.handler.class", PACKAGE + "OAuthBearerLoginCallbackHandler");
    settings.put("sasl.oauthbearer.token.endpoint.url", args[3]);
    settings.put("sasl.oauthbearer.client.credentials.client.id", name);
    settings.put("sasl.oauthbearer.client.credentials.client.secret", args[4]);
    Thread.setDefaultUncaughtExceptionHandler(
        (thread, error) -> {
          error.printStackTrace();
          System.exit(1);
        });
    var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
    new Thread(() -> produce(producer, name)).start();
    settings.putAll(Map.of("group.id", name, "auto.offset.reset", "earliest"));
    var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
    consumer.subscribe(List.of(name));
    while (true) {
      for (var record : consumer.poll(Duration.ofSeconds(1))) say("read " + record.value());
    }
  }

  private static void produce(KafkaProducer<String, String> producer, String topic) {
    for (long number = 0; ; number++) {
      String value = Long.toString(number);
      producer.send(
          new ProducerRecord<>(topic, value),
          (place, error) -> say(error == null ? "acknowledged " + value : "failed " + error));
      try {
        Thread.sleep(PAUSE_MS);
      } catch (InterruptedException error) {
        throw new IllegalStateException(error);
      }
    }
  }

  private static void say(String line) {
    System.out.println(line.replace('\n', ' '));
  }
}
