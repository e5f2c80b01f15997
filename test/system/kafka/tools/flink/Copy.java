import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/**
 * Copies the topic "input" to "output" exactly once. The sink keeps its transaction timeout of one hour.
 *
 * <p>The arguments are the brokers, then any Flink settings as NAME=VALUE.
 */
public class Copy {
  private static volatile boolean hasFailed;

  /** Fails the job once, so that it restores a checkpoint and aborts its open transactions. */
  private static String pass(String value) {
    if (value.equals("fail") && !hasFailed) {
      hasFailed = true;
      throw new IllegalStateException("a planned failure");
    }
    return value;
  }

  public static void main(String[] args) throws Exception {
    var source =
        KafkaSource.<String>builder()
            .setBootstrapServers(args[0])
            .setTopics("input")
            .setGroupId("copy")
            .setValueOnlyDeserializer(new SimpleStringSchema())
            .build();
    var sink =
        KafkaSink.<String>builder()
            .setBootstrapServers(args[0])
            .setRecordSerializer(
                KafkaRecordSerializationSchema.builder()
                    .setTopic("output")
                    .setValueSerializationSchema(new SimpleStringSchema())
                    .build())
            .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
            .setTransactionalIdPrefix("copy")
            .build();
    var settings = new Configuration();
    for (int at = 1; at < args.length; at++) {
      var setting = args[at].split("=", 2);
      settings.setString(setting[0], setting[1]);
    }
    var job = StreamExecutionEnvironment.createLocalEnvironment(1, settings);
    job.enableCheckpointing(2_000);
    job.fromSource(source, WatermarkStrategy.noWatermarks(), "input").map(Copy::pass).sinkTo(sink);
    job.execute();
  }
}
