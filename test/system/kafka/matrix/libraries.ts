/**
 * The client libraries of the matrix. Each Kafka program takes the bootstrap servers, reads `orders` in the group
 * `copy`, prints each value on a line, and produces it to `copies`.
 */
import { copyFileSync, writeFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import { installed, runIn } from "../clients/install.ts";
import type { CommandLine } from "../clients/install.ts";

interface Library {
  readonly tool: string;
  /** Our program, in `programs/`. */
  readonly file: string;
  install(folder: string, version: string): Promise<void>;
  command(folder: string): CommandLine;
}

const PROGRAMS = join(import.meta.dirname, "programs");

const JAVA: Library = {
  tool: "java",
  file: "Copy.java",
  async install(folder, version) {
    for (const artifact of [
      `org.apache.kafka:kafka-clients:${version}`,
      "org.slf4j:slf4j-api:1.7.36",
    ]) {
      const copy = ["dependency:copy", `-Dartifact=${artifact}`, `-DoutputDirectory=${folder}`];
      await runIn(folder, "mvn", ["--quiet", "--batch-mode", ...copy]);
    }
    await runIn(folder, "javac", ["-cp", "*", "Copy.java"]);
  },
  command(folder) {
    const classPath = [folder, join(folder, "*")].join(delimiter);
    return ["java", "-XX:TieredStopAtLevel=1", "-cp", classPath, "Copy"];
  },
};

function python(name: string, file: string, ...others: string[]): Library {
  const install = ["-m", "pip", "install", "--quiet", "--only-binary", ":all:", "--target", "."];
  return {
    tool: "python3",
    file,
    install: (folder, version) =>
      runIn(folder, "python3", [...install, `${name}==${version}`, ...others]),
    command: (folder) => ["python3", join(folder, file)],
  };
}

function npm(name: string, file: string): Library {
  return {
    tool: "npm",
    file,
    async install(folder, version) {
      writeFileSync(join(folder, "package.json"), "{}");
      await runIn(folder, "npm", [
        "install",
        "--no-audit",
        "--ignore-scripts",
        `${name}@${version}`,
      ]);
    },
    command: (folder) => [process.execPath, join(folder, file)],
  };
}

function go(module: string, file: string): Library {
  return {
    tool: "go",
    file,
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
  Java: JAVA,
  librdkafka: python("confluent-kafka", "librdkafka_copy.py"),
  kafkajs: npm("kafkajs", "kafkajs.mjs"),
  Platformatic: npm("@platformatic/kafka", "platformatic.mjs"),
  "franz-go": go("github.com/twmb/franz-go", "franz.go"),
  sarama: go("github.com/IBM/sarama", "sarama.go"),
  "kafka-go": go("github.com/segmentio/kafka-go", "kafka-go.go"),
  "kafka-python": python("kafka-python", "kafka_python_copy.py", "six==1.16.0"),
  "grpc-go": go("google.golang.org/grpc", "resolver.go"),
};

/** Installs a version of a library if necessary, and returns the command that starts our program with it. */
export async function installLibrary(name: LibraryName, version: string): Promise<CommandLine> {
  const library = LIBRARIES[name];
  const folder = await installed({
    programs: [library.tool],
    source: PROGRAMS,
    files: [library.file],
    variant: version,
    install(target) {
      copyFileSync(join(PROGRAMS, library.file), join(target, library.file));
      return library.install(target, version);
    },
  });
  return library.command(folder);
}
