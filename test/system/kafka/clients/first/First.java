import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.regex.Pattern;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** A first program with the Java client. `kafka-clients-first.system.ts` describes its steps. */
public class First {
  private static final List<String> VALUES = List.of("first", "second", "third");

  public static void main(String[] args) throws Exception {
    Map<String, Object> settings = Map.of("bootstrap.servers", args[0]);
    var name = args[1];
    var topic = name + "-orders";
    var partition = new TopicPartition(topic, 0);
    try (var admin = Admin.create(settings)) {
      report("topics", admin.listTopics().names().get());
      admin.createTopics(List.of(new NewTopic(topic, Optional.empty(), Optional.empty()))).all().get();
      report("topics after create", admin.listTopics().names().get());

      try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
        for (var value : VALUES) producer.send(new ProducerRecord<>(topic, value)).get();
      }

      try (var consumer = consumer(settings, name, "earliest")) {
        consumer.subscribe(List.of(topic));
        report("read", read(consumer, VALUES.size()));
        var group = admin.describeConsumerGroups(List.of(name)).all().get().get(name);
        report("group", List.of(group.groupState().toString(), "" + group.members().size()));
      }
      var committed = admin.listConsumerGroupOffsets(name).partitionsToOffsetAndMetadata().get();
      report("committed", List.of("" + committed.get(partition).offset()));

      var earliest = admin.listOffsets(Map.of(partition, OffsetSpec.earliest())).all().get().get(partition);
      admin.alterConsumerGroupOffsets(name, Map.of(partition, new OffsetAndMetadata(earliest.offset()))).all().get();
      try (var consumer = consumer(settings, name, "latest")) {
        consumer.subscribe(Pattern.compile(name + "-ord.*"));
        report("read again", read(consumer, VALUES.size()));
      }

      admin.deleteTopics(List.of(topic)).all().get();
      report("topics after delete", admin.listTopics().names().get());
    }
    transform(settings, name + "-upper");
  }

  private static void transform(Map<String, Object> common, String name) {
    var settings = new HashMap<>(common);
    settings.put("transactional.id", name);
    settings.put("enable.auto.commit", false);
    settings.put("isolation.level", "read_committed");
    try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        var consumer = consumer(settings, name, "earliest")) {
      producer.initTransactions();
      consumer.subscribe(List.of("existing"));
      for (int left = VALUES.size(); left > 0; ) {
        for (var record : consumer.poll(Duration.ofSeconds(1))) {
          producer.beginTransaction();
          producer.send(new ProducerRecord<>(name, record.value().toUpperCase(Locale.ROOT)));
          producer.flush();
          var next = Map.of(new TopicPartition(record.topic(), 0), new OffsetAndMetadata(record.offset() + 1));
          producer.sendOffsetsToTransaction(next, consumer.groupMetadata());
          if (record.value().equals("second")) producer.commitTransaction();
          else producer.abortTransaction();
          left--;
        }
      }
    }
    try (var consumer = consumer(settings, name + "-reader", "earliest")) {
      consumer.subscribe(List.of(name));
      report("read committed", read(consumer, 1));
    }
  }

  private static KafkaConsumer<String, String> consumer(Map<String, Object> common, String group, String reset) {
    var settings = new HashMap<>(common);
    settings.put("group.id", group);
    settings.put("auto.offset.reset", reset);
    return new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
  }

  private static List<String> read(KafkaConsumer<String, String> consumer, int count) {
    var values = new ArrayList<String>();
    while (values.size() < count) {
      for (var record : consumer.poll(Duration.ofSeconds(1))) values.add(record.value());
    }
    return values;
  }

  private static void report(String step, Iterable<String> words) {
    System.out.println(step + ": " + String.join(" ", words));
  }
}
