import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.ByteArrayOutputStream;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.lang.reflect.InvocationTargetException;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.GroupListing;
import org.apache.kafka.clients.admin.LogDirDescription;
import org.apache.kafka.common.Node;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.utils.internals.Exit;
import org.apache.kafka.storage.internals.log.LogConfig;

/**
 * Runs Kafka's command line tools one after another, because a process for each takes seconds to start.
 * Reads requests from its standard input and answers each with one line, both in JSON.
 */
public final class Tools {
  private static final ObjectMapper JSON = new ObjectMapper();

  /** Thrown instead of the end of the process. */
  private static final class Exited extends Error {}

  /** What a tool printed until it ended. Some print more after the call that ends the process. */
  private static final class Run {
    private final ByteArrayOutputStream printed = new ByteArrayOutputStream();
    private final ByteArrayOutputStream errors = new ByteArrayOutputStream();
    private Map<String, Object> outcome;

    void end(int code) {
      if (outcome != null) return;
      outcome = Map.of("code", code, "printed", textOf(printed), "errors", textOf(errors));
    }

    private static String textOf(ByteArrayOutputStream bytes) {
      return bytes.toString(StandardCharsets.UTF_8);
    }
  }

  public static void main(String[] args) throws Exception {
    PrintStream answers = System.out;
    BufferedReader requests = new BufferedReader(new InputStreamReader(System.in));
    for (String line; (line = requests.readLine()) != null; ) {
      Object answer;
      try {
        JsonNode request = JSON.readTree(line);
        answer = request.has("tool") ? run(request) : look(request.get("servers").asText());
      } catch (Exception error) {
        answer = Map.of("error", error.toString());
      }
      answers.println(JSON.writeValueAsString(answer));
    }
    Runtime.getRuntime().halt(0);
  }

  private static Map<String, Object> run(JsonNode request) throws Exception {
    List<String> arguments = new ArrayList<>();
    request.get("arguments").forEach((each) -> arguments.add(each.asText()));
    Run run = new Run();
    Exit.Procedure exit =
        (code, message) -> {
          run.end(code);
          throw new Exited();
        };
    Exit.setExitProcedure(exit);
    Exit.setHaltProcedure(exit);
    PrintStream out = System.out;
    PrintStream err = System.err;
    System.setOut(new PrintStream(run.printed, true, StandardCharsets.UTF_8));
    System.setErr(new PrintStream(run.errors, true, StandardCharsets.UTF_8));
    try {
      Class<?> tool = Class.forName(request.get("tool").asText());
      tool.getMethod("main", String[].class).invoke(null, (Object) arguments.toArray(new String[0]));
      run.end(0);
    } catch (InvocationTargetException error) {
      if (!(error.getCause() instanceof Exited)) throw error;
    } finally {
      System.setOut(out);
      System.setErr(err);
    }
    return run.outcome;
  }

  /** The calls of user interfaces for Kafka. */
  private static Map<String, Object> look(String servers) throws Exception {
    Map<String, Object> seen = new HashMap<>();
    try (Admin admin = Admin.create(Map.of("bootstrap.servers", servers))) {
      List<Integer> brokers = new ArrayList<>();
      for (Node node : admin.describeCluster().nodes().get()) brokers.add(node.id());
      seen.put("brokers", brokers);
      seen.put("controller", admin.describeCluster().controller().get().id());
      seen.put("clusterId", admin.describeCluster().clusterId().get());

      List<String> groups = new ArrayList<>();
      for (GroupListing group : admin.listGroups().all().get()) groups.add(group.groupId());
      seen.put("groups", groups);

      Map<Integer, Map<String, Long>> sizes = new TreeMap<>();
      admin.describeLogDirs(brokers).allDescriptions().get()
          .forEach((broker, folders) -> sizes.put(broker, sizesOf(folders.values())));
      seen.put("sizes", sizes);

      try {
        seen.put("acls", admin.describeAcls(AclBindingFilter.ANY).values().get().size());
      } catch (ExecutionException error) {
        seen.put("acls", error.getCause().getClass().getSimpleName());
      }

      ConfigResource broker =
          new ConfigResource(ConfigResource.Type.BROKER, brokers.get(0).toString());
      Map<String, String> settings = new TreeMap<>();
      for (ConfigEntry entry :
          admin.describeConfigs(List.of(broker)).all().get().get(broker).entries()) {
        settings.put(entry.name(), entry.value());
      }
      seen.put("brokerSettings", settings);
      seen.put("topicSettings", LogConfig.nonInternalConfigNames());
    }
    return seen;
  }

  /** The bytes of each partition, as in `orders-0`. */
  private static Map<String, Long> sizesOf(Iterable<LogDirDescription> folders) {
    Map<String, Long> sizes = new TreeMap<>();
    for (LogDirDescription folder : folders) {
      folder.replicaInfos().forEach((place, info) -> sizes.put(place.toString(), info.size()));
    }
    return sizes;
  }
}
