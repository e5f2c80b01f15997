/** Invalid values, which the chart rejects with a remedy before anything reaches a cluster. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { needsHelm, template } from "./support/helm.ts";

const TOKENS = "config.jwt-issuer=https://a,config.jwt-audience=proglog";

/** The base values, the change, and the expected message. */
const REFUSED: readonly (readonly [values: string, set: string, said: RegExp])[] = [
  // A single invalid value.
  ["default", "replicas=4", /replicas: 4 is even, .*: set it to 3 or 5/],
  ["default", "replicas=0", /'\/replicas': minimum: got 0, want 1/],
  ["default", "replicsa=3", /additional properties 'replicsa' not allowed/],
  ["default", "config.fysnc=always", /'\/config': additional properties 'fysnc' not allowed/],
  ["default", "config.fsync=sometimes", /'\/config\/fsync': value must be one of 'always'/],
  ["default", "tls.mode=maybe", /'\/tls\/mode': value must be one of 'csi'/],
  ["default", "ports.rpc=70000", /'\/ports\/rpc': maximum: got 70,?000, want 65,?535/],
  ["default", "heapPercent=90", /'\/heapPercent': maximum: got 90, want 75/],
  ["default", "image.repository=", /image\.repository: .*docker build .* --set image\.repository=/],
  ["default", "image.tag=latest", /image\.tag: with latest, .*: set a version/],
  ["default", "fullnameOverride=Log", /'\/fullnameOverride': 'Log' does not match pattern/],
  ["default", "podManagementPolicy=OrderedReady", /properties 'podManagementPolicy' not allowed/],
  // Misspelled fields of Kubernetes objects.
  ["default", "resources.limits.memroy=1Gi", /'\/resources\/limits': .*'memroy' not allowed/],
  ["default", "resources.requests.CPU=1", /'\/resources\/requests': .*'CPU' not allowed/],
  ["default", "resources.limits.memory=1GB", /'\/resources\/limits\/memory'/],
  ["default", "tolerations[0].efect=NoExecute", /'\/tolerations\/0': .*'efect' not allowed/],
  ["default", "extraEnv[0].vaule=x", /'\/extraEnv\/0': .*'vaule' not allowed/],
  [
    "default",
    "networkPolicy.clients[0].podSelector.matchLabel.app=x",
    /'\/networkPolicy\/clients\/0\/podSelector': .*'matchLabel' not allowed/,
  ],
  // Secrets that are missing.
  [
    "default",
    "gossip.existingSecret=",
    /gossip\.existingSecret is missing: .* kubectl create secret generic/,
  ],
  [
    "default",
    "tls.issuer.name=",
    /tls\.issuer\.name is missing: .* Set it, or use tls\.mode secret/,
  ],
  [
    "single",
    "tls.existingSecret=",
    /tls\.existingSecret is missing: tls\.mode secret needs a Secret with ca\.crt/,
  ],
  ["default", "tls.existingSecret=x", /tls\.existingSecret is set, .*: set tls\.mode to secret/],
  ["single", "archive.existingSecret=", /archive\.existingSecret is missing: set it to a Secret/],
  ["single", "archive.location=", /archive\.location is missing, .*: set it to s3:/],
  // Contradictions.
  ["default", "rackFromZone=true", /rackFromZone needs .* 1\.35, and this is v1\.34\.0: upgrade/],
  ["single", "archive.credentials=aws", /its keys would replace the role .*: remove one/],
  ["single", "archive.localBytes=20GiB", /localBytes: 20GiB is not less than .* 10Gi, .*: set it/],
  ["single", "archive.localBytes=10240 MiB", /localBytes: 10240 MiB is not less than/],
  ["single", "persistence.size=5.3G", /localBytes: 5GiB is not less than persistence\.size 5\.3G/],
  [
    "nodeport",
    "kafka.existingSecret=x,ports.kafka=0,ports.kafkaExternal=0",
    /no port for Kafka clients, .*: set ports\.kafka=9092/,
  ],
  ["nodeport", "monitoring.podMonitor.existingSecret=x", /tls\.mode is disabled: remove it/],
  ["default", "config.basic-auth=true", /there are no users: set kafka\.existingSecret/],
  ["nodeport", "config.basic-auth=true,kafka.existingSecret=x", /plaintext: use another tls\.mode/],
  ["default", "config.jwt-audience=a", /jwt-audience has no effect without config\.jwt-issuer/],
  ["default", "kubernetesDiscovery=true", /needs config\.jwt-issuer: set it .* kubectl get --raw/],
  ["default", "config.jwt-issuer=https://a", /config\.jwt-audience is missing: set it/],
  ["certificates", TOKENS, /config\.jwt-issuer needs an ACL, .*: set acl\.policy/],
  ["default", `${TOKENS},config.jwt-issuer=http://a`, /http:\/\/a is not an https URL/],
  [
    "default",
    `${TOKENS},config.jwt-issuer=http://localhost:1,kubernetesDiscovery=true`,
    /the discovery token is sent only over HTTPS, .*: use an https URL/,
  ],
  [
    "default",
    `${TOKENS},config.jwt-keys-file=/a,kubernetesDiscovery=true`,
    /kubernetesDiscovery and config\.jwt-keys-file are both set: remove one/,
  ],
  [
    "default",
    `${TOKENS},config.jwt-keys-file=/a,config.jwt-ca-file=/b`,
    /config\.jwt-ca-file is for discovery, .*: remove one/,
  ],
  [
    "default",
    `${TOKENS},config.jwt-keys-file=/a,config.jwt-proxy=http://b`,
    /jwt-proxy is for discovery/,
  ],
  [
    "default",
    `${TOKENS},config.jwt-proxy=http://a:hidden@b`,
    /^(?![^]*hidden)[^]*set PROGLOG_JWT_PROXY/,
  ],
  ["default", `${TOKENS},config.jwt-proxy=b:3128`, /jwt-proxy is not an http or https URL/],
  ["default", `${TOKENS},config.jwt-principal-prefix=node:`, /cannot begin with node: or CN=/],
  ["default", `${TOKENS},config.jwt-principal-prefix=a'`, /'\/config\/jwt-principal-prefix'/],
  ["default", "ports.kafka=8400", /ports\.kafka and ports\.rpc are both 8400/],
  ["nodeport", "tls.insecure=false", /tls\.mode: with disabled, .*: set tls\.insecure=true/],
  ["default", "tls.insecure=true", /tls\.insecure: true contradicts tls\.mode csi: remove it/],
  [
    "default",
    "tls.shared=true",
    /tls\.shared: true works only with tls\.mode certificates and secret/,
  ],
  ["nodeport", "acl.policy=p", /acl: without TLS, clients have no identity/],
  ["default", "acl.existingConfigMap=x", /acl: .* both set: remove one of them/],
  ["default", "cluster.bootstrapExpect=5", /cluster\.bootstrapExpect: 5 .* only 3: lower it/],
  [
    "gateway",
    "cluster.bootstrapExpect=2",
    /cluster\.bootstrapExpect: 2 is even: set it to the number/,
  ],
  [
    "default",
    "cluster.bootstrapExpect=1",
    /1 of 3 servers .* second cluster .*: set it to more than half/,
  ],
  [
    "default",
    "ports.health=8400",
    /ports\.health and ports\.rpc are both 8400: set different ports/,
  ],
  ["default", "terminationGracePeriodSeconds=30", /terminationGracePeriodSeconds: .* more than 33/],
  [
    "default",
    "resources.limits=null",
    /resources\.limits\.memory is missing, .* set a limit, such as 1Gi/,
  ],
  // The ports for clients outside.
  [
    "default",
    "externalAccess.mode=loadBalancer",
    /externalAccess\.domain is missing: .* Set the domain/,
  ],
  ["default", "externalAccess.domain=x.org", /externalAccess\.domain is set, .* remove the domain/],
  [
    "default",
    "externalAccess.nodePort.host=h",
    /nodePort\.host is set, .*\.mode is none: set the mode/,
  ],
  [
    "default",
    "externalAccess.tlsRoute.gateway.name=g",
    /tlsRoute\.gateway is set, .* set the mode/,
  ],
  ["default", "externalAccess.mode=nodePort", /nodePort\.host is missing: set the address/],
  ["nodeport", "externalAccess.nodePort.basePort=30841", /basePort: 30841 does not end in 0/],
  ["gateway", "externalAccess.tlsRoute.gateway.name=", /gateway\.name is missing: set the Gateway/],
  ["nodeport", "ports.kafka=0", /ports\.kafkaExternal is set, .*: set ports\.kafka=9092/],
  [
    "default",
    "ports.kafka=9092,ports.kafkaExternal=9094",
    /no external addresses: set externalAccess\.mode/,
  ],
  [
    "certificates",
    "ports.kafka=9092,ports.kafkaExternal=9094,externalAccess.loadBalancer.port=9094",
    /loadBalancer\.port are both 9094/,
  ],
  [
    "nodeport",
    "externalAccess.nodePort.kafkaBasePort=30840",
    /kafkaBasePort: 30840 must .* differ/,
  ],
  ["nodeport", "externalAccess.nodePort.kafkaBasePort=30945", /kafkaBasePort: 30945 must end in 0/],
  // The pods.
  ["single", "acl.model=m", /acl\.model is set, but there is no access list, .*: set acl\.policy/],
  ["default", "userId=0", /'\/userId'/],
  ["gateway", "extraVolumes[0].name=data", /already have a volume data: use another name/],
  ["gateway", "extraVolumeMounts[0].name=x", /there is no volume x: add it to extraVolumes/],
  ["gateway", "extraVolumeMounts[0].mountPath=/tmp", /already have a volume at \/tmp: use another/],
];

describe("the chart rejects", needsHelm, () => {
  test("invalid values, with a remedy", async () => {
    const told = await Promise.all(
      REFUSED.map(async ([values, set, said]) => ({
        ...(await template({ values, set: [set] })),
        set,
        said,
      })),
    );
    for (const { set, said, code, stderr, stdout } of told) {
      assert.equal(code, 1, `${set} was accepted`);
      assert.match(stderr, said);
      assert.equal(stdout, "");
    }
  });

  test("no valid field of resources, tolerations, variables and peers", async () => {
    const { code, stderr, stdout } = await template({
      values: "default",
      set: [
        ...["requests.cpu=0.5", "requests.memory=1e9", "requests.ephemeral-storage=1Gi"],
        ...["limits.hugepages-2Mi=64Mi", "limits.nvidia\\.com/gpu=1", "claims[0].name=card"],
      ].map((resource) => `resources.${resource}`),
      json: {
        tolerations: [{ operator: "Exists" }, { key: "a", value: "b", effect: "NoSchedule" }],
        extraEnv: [
          { name: "OTEL_SERVICE_NAME", value: "log" },
          { name: "HOST_IP", valueFrom: { fieldRef: { fieldPath: "status.hostIP" } } },
          { name: "TOKEN", valueFrom: { secretKeyRef: { name: "a", key: "b", optional: true } } },
        ],
        "networkPolicy.clients": [
          { ipBlock: { cidr: "10.0.0.0/8", except: ["10.1.0.0/16"] } },
          {
            podSelector: { matchExpressions: [{ key: "app", operator: "In", values: ["a"] }] },
            namespaceSelector: {},
          },
        ],
      },
    });
    assert.equal(code, 0, stderr);
    for (const part of ["nvidia.com/gpu: 1", "hugepages-2Mi: 64Mi", "status.hostIP"]) {
      assert.ok(stdout.includes(part), part);
    }
  });

  test("no localBytes that fits into the volume", async () => {
    for (const set of [
      "archive.localBytes=10.7GB",
      "persistence.size=1Ti,archive.localBytes=1TB",
    ]) {
      const { code, stderr } = await template({ values: "single", set: [set] });
      assert.equal(code, 0, stderr);
    }
  });

  test("names that are too long or invalid for a Service, and an older Kubernetes that lacks a feature", async () => {
    const long = await template({ values: "default", release: "l".repeat(40) });
    assert.match(long.stderr, /has 48 characters, .* set fullnameOverride/);
    for (const release of ["2nd-log", "log.one"]) {
      const { stderr } = await template({ values: "default", release });
      assert.match(
        stderr,
        /-proglog is not valid for a Service, .*: use another release name, or set/,
      );
    }
    const old = await template({ values: "nodeport", kubeVersion: "1.27.3" });
    assert.match(old.stderr, /nodePort needs .* of Kubernetes 1\.28, and this is v1\.27\.3/);
  });
});
