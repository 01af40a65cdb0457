import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.*;
import java.lang.reflect.Field;
import java.nio.file.*;
import java.util.*;
import org.apache.ranger.authorization.hadoop.config.RangerPluginConfig;
import org.apache.ranger.authorization.utils.JsonUtils;
import org.apache.ranger.plugin.policyengine.*;
import org.apache.ranger.plugin.policyevaluator.*;
import org.apache.ranger.plugin.service.RangerBasePlugin;
import org.apache.ranger.plugin.util.*;

/** For each directory, decides its requests.jsonl with Ranger's own engine, and writes verdicts.jsonl as `ozone debug ranger batch` would. */
public class Judge {
  private static final String[] LEVELS = {"volume", "bucket", "key"};
  private static final ObjectMapper JSON = new ObjectMapper();

  public static void main(String[] directories) throws Exception {
    for (String directory : directories) {
      judge(Path.of(directory));
    }
    System.exit(0);
  }

  private static <T> T read(Path file, Class<T> type) throws IOException {
    return JsonUtils.jsonToObject(Files.readString(file), type);
  }

  private static void judge(Path directory) throws Exception {
    ServicePolicies policies = read(directory.resolve("service.json"), ServicePolicies.class);
    RangerPolicyEngineOptions options = new RangerPolicyEngineOptions();
    options.disablePolicyRefresher = options.disableTagRetriever = options.disableUserStoreRetriever = true;
    // With this cache, whether a request is audited depends on the earlier requests for its resource.
    options.cacheAuditResults = false;
    RangerPluginConfig config = new RangerPluginConfig("ozone", policies.getServiceName(), "ozone", "", "", options);
    RangerBasePlugin plugin = new RangerBasePlugin(config, policies,
        read(directory.resolve("service_tag.json"), ServiceTags.class), read(directory.resolve("service_roles.json"), RangerRoles.class));
    warmUp(plugin);
    try (PrintWriter out = new PrintWriter(Files.newBufferedWriter(directory.resolve("verdicts.jsonl")))) {
      for (String line : Files.readAllLines(directory.resolve("requests.jsonl"))) {
        RangerAccessResult result = plugin.isAccessAllowed(request(JSON.readTree(line)));
        out.println(JSON.createObjectNode().put("allowed", result.getIsAllowed()).put("policy", result.getPolicyId())
            .put("zone", Objects.toString(result.getZoneName(), "")).put("audited", result.getIsAudited()));
      }
    }
  }

  private static RangerAccessRequest request(JsonNode asked) {
    RangerAccessResourceImpl resource = new RangerAccessResourceImpl();
    String[] names = asked.get("path").asText().substring(1).split("/", LEVELS.length);
    for (int depth = 0; depth < names.length; depth++) {
      resource.setValue(LEVELS[depth], names[depth]);
    }
    resource.setOwnerUser(asked.get("owner").textValue());
    Set<String> groups = new HashSet<>();
    asked.get("groups").forEach(group -> groups.add(group.asText()));
    RangerAccessRequestImpl request = new RangerAccessRequestImpl(resource, asked.get("access").asText(), asked.get("user").asText(), groups, null);
    request.setAction(request.getAccessType());
    request.setClientIPAddress(asked.get("address").asText());
    request.setAccessTime(new Date(asked.get("time").asLong()));
    return request;
  }

  /** Until each item of a policy has matched some user, the engine skips a shortcut. This gives it the state that it ends in. */
  private static void warmUp(RangerBasePlugin plugin) throws Exception {
    PolicyEngine engine = (PolicyEngine) field(RangerPolicyEngineImpl.class, "policyEngine").get(field(RangerBasePlugin.class, "policyEngine").get(plugin));
    List<RangerPolicyRepository> repositories = new ArrayList<>(engine.getZonePolicyRepositories().values());
    repositories.add(engine.getPolicyRepository());
    for (RangerPolicyRepository repository : repositories) {
      for (RangerPolicyEvaluator evaluator : repository.getPolicyEvaluators()) {
        for (String items : List.of("allowEvaluators", "denyEvaluators", "allowExceptionEvaluators", "denyExceptionEvaluators")) {
          for (Object item : (List<?>) field(RangerDefaultPolicyEvaluator.class, items).get(evaluator)) {
            ((RangerPolicyItemEvaluator) item).matchAccessType("read");
          }
        }
      }
    }
  }

  private static Field field(Class<?> type, String name) throws NoSuchFieldException {
    Field field = type.getDeclaredField(name);
    field.setAccessible(true);
    return field;
  }
}
