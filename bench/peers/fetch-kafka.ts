/**
 * Fetches Apache Kafka for the rows that compare proglog with it, once, by Maven:
 *
 *     node --import tsx bench/peers/fetch-kafka.ts
 */
import { spawnSync } from "node:child_process";
import { existsSync, mkdirSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { JARS_FOLDER, KAFKA_FOLDER, KAFKA_VERSION } from "./kafka-jars.ts";

const ARTIFACTS: readonly string[] = ["kafka_2.13", "kafka-tools"];

const dependencies = ARTIFACTS.map(
  (artifact) =>
    `<dependency><groupId>org.apache.kafka</groupId><artifactId>${artifact}</artifactId>` +
    `<version>${KAFKA_VERSION}</version></dependency>`,
);
const project =
  "<project><modelVersion>4.0.0</modelVersion><groupId>proglog</groupId>" +
  "<artifactId>bench-kafka</artifactId><version>1</version>" +
  `<dependencies>${dependencies.join("")}</dependencies></project>\n`;

function fetchJars(): number {
  if (existsSync(JARS_FOLDER)) {
    console.log(`Apache Kafka ${KAFKA_VERSION} is already in ${JARS_FOLDER}`);
    return 0;
  }
  mkdirSync(KAFKA_FOLDER, { recursive: true });
  writeFileSync(join(KAFKA_FOLDER, "pom.xml"), project);
  // The folder gets its name when it is complete, so an interrupted download is not used.
  const partial = `${JARS_FOLDER}.partial`;
  rmSync(partial, { recursive: true, force: true });
  const args = ["-q", "-B", "dependency:copy-dependencies", "-DincludeScope=runtime"];
  const { error, status } = spawnSync("mvn", [...args, `-DoutputDirectory=${partial}`], {
    cwd: KAFKA_FOLDER,
    stdio: "inherit",
  });
  if (error !== undefined) console.error(`Maven (mvn) cannot be started: ${error.message}`);
  if (status !== 0) return 1;
  renameSync(partial, JARS_FOLDER);
  console.log(`Apache Kafka ${KAFKA_VERSION} is in ${JARS_FOLDER}`);
  return 0;
}

process.exitCode = fetchJars();
