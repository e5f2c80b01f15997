/**
 * The client libraries of the matrix. Each Kafka program reads `orders` in a group, and prints each value on a line.
 * Its last argument lists the bootstrap servers.
 *
 * - A program in `programs/` uses the group `copy`, and produces each value to `copies`.
 * - A program in `readers/` first takes the name of its group, which is also its client id, and then the library's
 *   settings as `name=value`.
 */
import assert from "node:assert/strict";
import { copyFileSync, writeFileSync } from "node:fs";
import { basename, delimiter, join } from "node:path";
import { installed, runIn } from "../../support/toolchain.ts";
import type { CommandLine } from "../clients/install.ts";

interface Toolchain {
  readonly tool: string;
  install(folder: string, version: string, file: string): Promise<void>;
  command(folder: string, file: string): CommandLine;
}

interface Library extends Toolchain {
  /** Our programs, by their folder. */
  readonly programs: string;
  readonly readers?: string;
}

const JAVA: Toolchain = {
  tool: "java",
  async install(folder, version, file) {
    for (const artifact of [
      `org.apache.kafka:kafka-clients:${version}`,
      "org.slf4j:slf4j-api:1.7.36",
    ]) {
      const copy = ["dependency:copy", `-Dartifact=${artifact}`, `-DoutputDirectory=${folder}`];
      await runIn(folder, "mvn", ["--quiet", "--batch-mode", ...copy]);
    }
    await runIn(folder, "javac", ["-cp", "*", file]);
  },
  command(folder, file) {
    const classPath = [folder, join(folder, "*")].join(delimiter);
    return ["java", "-XX:TieredStopAtLevel=1", "-cp", classPath, basename(file, ".java")];
  },
};

function python(name: string, ...others: string[]): Toolchain {
  const install = ["-m", "pip", "install", "--quiet", "--only-binary", ":all:", "--target", "."];
  return {
    tool: "python3",
    install: (folder, version) =>
      runIn(folder, "python3", [...install, `${name}==${version}`, ...others]),
    command: (folder, file) => ["python3", join(folder, file)],
  };
}

function npm(name: string): Toolchain {
  return {
    tool: "npm",
    async install(folder, version) {
      writeFileSync(join(folder, "package.json"), "{}");
      await runIn(folder, "npm", [
        "install",
        "--no-audit",
        "--ignore-scripts",
        `${name}@${version}`,
      ]);
    },
    command: (folder, file) => [process.execPath, join(folder, file)],
  };
}

function go(module: string): Toolchain {
  return {
    tool: "go",
    async install(folder, version) {
      writeFileSync(
        join(folder, "go.mod"),
        `module matrix\ngo 1.22\nrequire ${module} v${version}\n`,
      );
      await runIn(folder, "go", ["build", "-mod=mod", "-buildvcs=false", "-o", "program", "."]);
    },
    command: (folder) => [join(folder, "program")],
  };
}

export type LibraryName =
  | "Java"
  | "librdkafka"
  | "kafkajs"
  | "Platformatic"
  | "franz-go"
  | "sarama"
  | "kafka-go"
  | "kafka-python"
  | "grpc-go";

const LIBRARIES: Readonly<Record<LibraryName, Library>> = {
  Java: { ...JAVA, programs: "Copy.java", readers: "Read.java" },
  librdkafka: {
    ...python("confluent-kafka"),
    programs: "librdkafka_copy.py",
    readers: "librdkafka_read.py",
  },
  kafkajs: { ...npm("kafkajs"), programs: "kafkajs.mjs", readers: "kafkajs.mjs" },
  Platformatic: {
    ...npm("@platformatic/kafka"),
    programs: "platformatic.mjs",
    readers: "platformatic.mjs",
  },
  "franz-go": { ...go("github.com/twmb/franz-go"), programs: "franz.go", readers: "franz.go" },
  sarama: { ...go("github.com/IBM/sarama"), programs: "sarama.go", readers: "sarama.go" },
  "kafka-go": {
    ...go("github.com/segmentio/kafka-go"),
    programs: "kafka-go.go",
    readers: "kafka-go.go",
  },
  "kafka-python": {
    ...python("kafka-python", "six==1.16.0"),
    programs: "kafka_python_copy.py",
    readers: "kafka_python_read.py",
  },
  "grpc-go": { ...go("google.golang.org/grpc"), programs: "resolver.go" },
};

/** Installs a version of a library if necessary, and returns the command that starts our program with it. */
export async function installLibrary(
  name: LibraryName,
  version: string,
  kind: "programs" | "readers" = "programs",
): Promise<CommandLine> {
  const library = LIBRARIES[name];
  const file = library[kind] ?? assert.fail(`${name} has no program in ${kind}/`);
  const source = join(import.meta.dirname, kind);
  const folder = await installed({
    programs: [library.tool],
    source,
    files: [file],
    variant: version,
    install(target) {
      copyFileSync(join(source, file), join(target, file));
      return library.install(target, version, file);
    },
  });
  return library.command(folder, file);
}
