import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/**
 * A group of Kafka's consumers with `group.protocol=consumer`. The command "resize ADDRESS
 * TOPIC PARTITIONS MEMBERS" starts or closes members, and answers with the milliseconds until each has
 * its share. The lines are those of `KafkaDriver`.
 */
public final class JoinDriver {
  private static final long WAIT_NANOS_MAX = 90_000_000_000L;
  private static final Duration POLL = Duration.ofMillis(20);
  private static final List<Member> members = new ArrayList<>();

  public static void main(String[] args) throws IOException {
    BufferedReader commands = new BufferedReader(new InputStreamReader(System.in));
    for (String line = commands.readLine(); line != null; line = commands.readLine()) {
      String[] words = line.split(" ");
      try {
        int partitions = Integer.parseInt(words[3]);
        System.out.println("ok " + resize(words[1], words[2], partitions, Integer.parseInt(words[4])));
      } catch (Exception error) {
        System.out.println("failed " + error.toString().replace('\n', ' '));
      }
    }
    System.exit(0);
  }

  private static double resize(String address, String topic, int partitions, int size)
      throws InterruptedException {
    long start = System.nanoTime();
    while (members.size() > size) members.remove(size).isLeaving = true;
    while (members.size() < size) members.add(new Member(address, topic));
    while (members.stream().anyMatch(member -> member.partitions < partitions / size)) {
      if (System.nanoTime() - start > WAIT_NANOS_MAX) throw new IllegalStateException("no shares");
      Thread.sleep(POLL.toMillis());
    }
    return (System.nanoTime() - start) / 1e6;
  }

  private static final class Member {
    volatile int partitions;
    volatile boolean isLeaving;

    Member(String address, String topic) {
      new Thread(() -> run(address, topic)).start();
    }

    private void run(String address, String topic) {
      Map<String, Object> settings =
          Map.of("bootstrap.servers", address, "group.id", topic, "group.protocol", "consumer");
      try (KafkaConsumer<byte[], byte[]> consumer =
          new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
        consumer.subscribe(List.of(topic));
        while (!isLeaving) {
          consumer.poll(POLL);
          partitions = consumer.assignment().size();
        }
      }
    }
  }
}
