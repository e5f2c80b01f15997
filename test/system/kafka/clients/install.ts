/**
 * The Kafka clients of other languages for the system tests: their packages, and our programs that use
 * them. Each test installs what it needs. CI runs this file before, which installs all.
 */
import { copyFileSync, readdirSync, writeFileSync } from "node:fs";
import { delimiter, dirname, join } from "node:path";
import { installed, runIn, type Toolchain } from "../../support/toolchain.ts";

/** A program that a test starts, with its arguments. */
export type CommandLine = readonly [program: string, ...args: string[]];

/** The clients that write and read in `kafka-clients.ts`. */
export type KafkaClientName = "java" | "confluent" | "aiokafka" | "franz-go";
/** The clients with a program for a member of a consumer group, see `kafka-members.ts`. */
export type KafkaMemberName = KafkaClientName | "sarama";
/** The clients with a first program, see `kafka-clients-first.system.ts`. */
export type KafkaFirstName = KafkaMemberName | "kafkajs" | "platformatic" | "confluent-js";

const HERE = import.meta.dirname;

const JAVA_SOURCES = [
  "Client.java",
  "groups/Member.java",
  "first/First.java",
  "services/Service.java",
];

const JAVA: Toolchain = {
  programs: ["java", "javac", "mvn"],
  source: HERE,
  files: ["pom.xml", ...JAVA_SOURCES],
  async install(folder) {
    const copy = ["dependency:copy-dependencies", `-DoutputDirectory=${folder}`];
    await runHere("mvn", ["--quiet", "--batch-mode", ...copy]);
    await runHere("javac", ["-cp", join(folder, "*"), "-d", folder, ...JAVA_SOURCES]);
  },
};

const PYTHON: Toolchain = {
  programs: ["python3"],
  source: HERE,
  files: ["requirements.txt"],
  async install(folder) {
    await runHere("python3", ["-m", "venv", folder]);
    const packages = ["--quiet", "--only-binary", ":all:", "--requirement", "requirements.txt"];
    await runHere(join(folder, "bin", "python"), ["-m", "pip", "install", ...packages]);
  },
};

const GO: Toolchain = {
  programs: ["go"],
  source: HERE,
  files: [
    "go.mod",
    "go.sum",
    "main.go",
    "groups/main.go",
    "groups/franz.go",
    "groups/sarama.go",
    "first/main.go",
    "first/franz.go",
    "first/sarama.go",
  ],
  async install(folder) {
    await runHere("go", ["build", "-o", join(folder, "client"), "."]);
    await runHere("go", ["build", "-o", join(folder, "member"), "./groups"]);
    await runHere("go", ["build", "-o", join(folder, "first"), "./first"]);
  },
};

/**
 * The install script of Confluent's package downloads its binding from outside of the registry, or
 * builds all of librdkafka. This compiles only the binding, against the librdkafka of conda-forge.
 */
export const CONFLUENT_JS: Toolchain = {
  programs: ["micromamba", "g++", "npm"],
  source: join(HERE, "first", "confluent-js"),
  files: ["package.json", "environment.yaml", "first.mjs"],
  // A binding loads only in the major of Node for which it was compiled.
  variant: process.versions.modules,
  async install(folder) {
    for (const file of CONFLUENT_JS.files) {
      copyFileSync(join(CONFLUENT_JS.source, file), join(folder, file));
    }
    const quiet = ["--silent", "--no-audit", "--no-fund", "--no-package-lock", "--ignore-scripts"];
    await runIn(folder, "npm", ["install", ...quiet]);
    const client = join(folder, "node_modules", "@confluentinc", "kafka-javascript");
    const library = join(client, "build", "librdkafka");
    const environment = ["--prefix", library, "--file", "environment.yaml"];
    await runIn(folder, "micromamba", ["create", "--quiet", "--yes", ...environment]);
    await compileBinding(client, library, join(folder, "node_modules", "nan"));
  },
};

async function compileBinding(client: string, library: string, nan: string): Promise<void> {
  // As one unit, the headers are compiled only once. `common.cc` specializes templates that the other
  // files use, so it is the first.
  const files = readdirSync(join(client, "src")).filter((name) => name.endsWith(".cc"));
  const lines = [...new Set(["common.cc", ...files])].map((name) => `#include "src/${name}"\n`);
  writeFileSync(join(client, "all.cc"), lines.join(""));
  const node = join(dirname(process.execPath), "..", "include", "node");
  const headers = [client, nan, node, join(library, "include", "librdkafka")];
  await runIn(client, "g++", [
    "-std=c++20",
    "-w",
    "-shared",
    "-fPIC",
    ...headers.map((each) => `-I${each}`),
    "all.cc",
    `-L${join(library, "lib")}`,
    "-lrdkafka",
    "-lrdkafka++",
    // Relative, because the folder gets its name after the installation.
    "-Wl,-rpath,$ORIGIN/librdkafka/lib",
    "-o",
    join("build", "confluent-kafka-javascript.node"),
  ]);
}

const FRANZ_TESTS: Toolchain = {
  programs: ["go"],
  source: HERE,
  files: ["go.mod", "go.sum"],
  async install(folder) {
    const kgo = "github.com/twmb/franz-go/pkg/kgo";
    await runHere("go", ["test", "-c", "-vet=off", "-o", join(folder, "kgo.test"), kgo]);
  },
};

/** The program with franz-go's own tests. Only proofs need it. */
export async function installFranzTests(): Promise<string> {
  return join(await installed(FRANZ_TESTS), "kgo.test");
}

/** A program of ours, with the packages that it needs. */
interface Installed {
  readonly of: Toolchain;
  readonly command: (folder: string) => CommandLine;
}

const CLIENTS: Readonly<Record<KafkaClientName, Installed>> = {
  java: { of: JAVA, command: (folder) => java(folder, "Client") },
  confluent: { of: PYTHON, command: (folder) => python(folder, "confluent.py") },
  aiokafka: { of: PYTHON, command: (folder) => python(folder, "aio.py") },
  "franz-go": { of: GO, command: (folder) => [join(folder, "client")] },
};

const MEMBERS: Readonly<Record<KafkaMemberName | "confluent-js", Installed>> = {
  "confluent-js": {
    of: CONFLUENT_JS,
    command: (folder) => [process.execPath, join(HERE, "groups", "confluent-member.mjs"), folder],
  },
  java: { of: JAVA, command: (folder) => java(folder, "Member") },
  confluent: { of: PYTHON, command: (folder) => python(folder, "groups/confluent_member.py") },
  aiokafka: { of: PYTHON, command: (folder) => python(folder, "groups/aiokafka_member.py") },
  "franz-go": { of: GO, command: (folder) => [join(folder, "member"), "franz-go"] },
  sarama: { of: GO, command: (folder) => [join(folder, "member"), "sarama"] },
};

/** A path is a program whose client is a development dependency of the project. */
const FIRST: Readonly<Record<KafkaFirstName, Installed | string>> = {
  java: { of: JAVA, command: (folder) => java(folder, "First") },
  confluent: { of: PYTHON, command: (folder) => python(folder, "first/confluent_first.py") },
  aiokafka: { of: PYTHON, command: (folder) => python(folder, "first/aiokafka_first.py") },
  "franz-go": { of: GO, command: (folder) => [join(folder, "first"), "franz-go"] },
  sarama: { of: GO, command: (folder) => [join(folder, "first"), "sarama"] },
  kafkajs: join(HERE, "first", "kafkajs.mjs"),
  platformatic: join(HERE, "first", "platformatic.mjs"),
  "confluent-js": {
    of: CONFLUENT_JS,
    command: (folder) => [process.execPath, join(folder, "first.mjs")],
  },
};

/** The programs that must be on the PATH for a client. */
export function programsFor(client: KafkaFirstName): readonly string[] {
  const first = FIRST[client];
  return typeof first === "string" ? [] : first.of.programs;
}

/** Installs a client if necessary, and returns the command that starts our program with it. */
export async function installClient(client: KafkaClientName): Promise<CommandLine> {
  const { of, command } = CLIENTS[client];
  return command(await installed(of));
}

/** The same for the program that is a member of a consumer group. */
export async function installMember(
  client: KafkaMemberName | "confluent-js",
): Promise<CommandLine> {
  const { of, command } = MEMBERS[client];
  return command(await installed(of));
}

/** The same for the first program of a client. */
export async function installFirst(client: KafkaFirstName): Promise<CommandLine> {
  const first = FIRST[client];
  if (typeof first === "string") return [process.execPath, first];
  return first.command(await installed(first.of));
}

export type ServiceName = "java" | "confluent" | "kafkajs" | "proglog";

/** The same for an application with a producer, a group and an admin client, see `runbooks.ts`. */
export async function installService(client: ServiceName): Promise<CommandLine> {
  if (client === "java") return java(await installed(JAVA), "Service");
  if (client === "confluent") {
    return python(await installed(PYTHON), "services/confluent_service.py");
  }
  return [process.execPath, join(HERE, "services", "node-service.mjs"), client];
}

async function runHere(program: string, args: readonly string[]): Promise<void> {
  await runIn(HERE, program, args);
}

function java(folder: string, program: string): CommandLine {
  // The processes are short, and many of them run at once.
  const flags = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"];
  return ["java", ...flags, "-cp", [folder, join(folder, "*")].join(delimiter), program];
}

function python(folder: string, script: string): CommandLine {
  // -B: write no compiled files into the checkout.
  return [join(folder, "bin", "python"), "-B", join(HERE, script)];
}

if (process.argv[1] === import.meta.filename) {
  await Promise.all([JAVA, PYTHON, GO, CONFLUENT_JS].map(installed));
}
