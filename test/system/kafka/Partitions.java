import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.HexFormat;
import org.apache.kafka.clients.producer.internals.BuiltInPartitioner;

/** For each line with a key in hex, prints its partition with each count in the arguments. */
public class Partitions {
  public static void main(String[] counts) throws Exception {
    var input = new BufferedReader(new InputStreamReader(System.in));
    var output = new StringBuilder();
    for (String line; (line = input.readLine()) != null; ) {
      byte[] key = HexFormat.of().parseHex(line);
      for (String count : counts) {
        output.append(BuiltInPartitioner.partitionForKey(key, Integer.parseInt(count))).append('\n');
      }
    }
    System.out.print(output);
  }
}
