import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { cpSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { kafkaClassPath } from "../../../../bench/peers/kafka-jars.ts";
import { cleanEnvironment } from "../../../support/program.ts";
import { root } from "../../../support/root.ts";
import { CLI } from "../../../support/server.ts";
import { classPath, MIRROR_MAKER } from "../tools/install.ts";
import { javaArguments, JavaProcess } from "../tools/java.ts";
import { ORDERS } from "./side.ts";

const FILES = join(root, "deploy", "mirror-maker");
const COMMAND_MS_MAX = 120_000;

interface Addresses {
  readonly kafka: string;
  readonly proglog: string;
  readonly rpc: string;
}

/** Runs the shell blocks of `docs/move-from-kafka.md` with the shipped files, in a folder. */
export class Manual {
  readonly #folder: string;
  readonly #addresses: Addresses;

  constructor(folder: string, addresses: Addresses) {
    this.#folder = folder;
    this.#addresses = addresses;
    cpSync(FILES, folder, { recursive: true });
  }

  /** The first block that contains `text`, with our addresses, and with `topics` in place of the page's topic. */
  block(text: string, topics: readonly string[] = [ORDERS]): string {
    const page = readFileSync(join(root, "docs", "move-from-kafka.md"), "utf8");
    const blocks = Array.from(page.matchAll(/```sh\n([^`]+)```/g), ([, block = ""]) => block);
    return this.#fill(blocks.find((each) => each.includes(text)) ?? assert.fail(text), topics);
  }

  /** Resolves to the output, and rejects if the commands fail. */
  async run(commands: string): Promise<string> {
    const folder = this.#folder;
    const tool = (name: string): string[] => {
      const main = `org.apache.kafka.tools.${name}`;
      return ["java", ...javaArguments({ classPath: kafkaClassPath(), main, folder })];
    };
    const functions = Object.entries({
      proglog: [process.execPath, ...CLI],
      "kafka-topics.sh": tool("TopicCommand"),
      "kafka-consumer-groups.sh": tool("consumer.group.ConsumerGroupCommand"),
    }).map(([name, words]) => `${name}() { '${words.join("' '")}' "$@"; }`);
    const env = cleanEnvironment({ PROGLOG_ADDRESS: this.#addresses.rpc });
    const script = [...functions, commands].join("\n");
    const options = { cwd: folder, env, timeout: COMMAND_MS_MAX };
    return (await promisify(execFile)("bash", ["-ec", script], options)).stdout;
  }

  async startMirrorMaker(file: string, topics: readonly string[]): Promise<JavaProcess> {
    const settings = this.#fill(readFileSync(join(FILES, file), "utf8"), topics);
    writeFileSync(join(this.#folder, file), settings.replaceAll("factor = 3", "factor = 1"));
    return new JavaProcess({
      classPath: await classPath(MIRROR_MAKER),
      main: "org.apache.kafka.connect.mirror.MirrorMaker",
      args: this.block(`connect-mirror-maker.sh ${file}`).trim().split(" ").slice(1),
      folder: this.#folder,
    });
  }

  #fill(text: string, topics: readonly string[]): string {
    return text
      .replaceAll("kafka:9092", this.#addresses.kafka)
      .replaceAll("proglog:9092", this.#addresses.proglog)
      .replaceAll(ORDERS, topics.join("|"));
  }
}
