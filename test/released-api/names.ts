/** The names that programs and scripts use. `test/fixtures/make-names.ts` records those of a release. */
import type { DescMessage } from "@bufbuild/protobuf";
import { file_cluster_v1_cluster } from "../support/gen/cluster/v1/cluster_pb.ts";
import { file_log_v1_log } from "../support/gen/log/v1/log_pb.ts";
import { ERROR_CODES } from "../../src/base/index.ts";
import { EXIT } from "../../src/cli/exit-codes.ts";
import { OPENAPI } from "../../src/protocols/http/openapi/document.ts";
import { DEFINITIONS } from "../../src/server/telemetry/index.ts";
import { readDocument } from "../repository/documents.ts";
import { runCli } from "../support/server.ts";
import { observeOpenApi } from "./openapi-facts.ts";

interface ValueSchema {
  readonly properties?: Readonly<Record<string, ValueSchema>>;
}

function pathsOf({ properties = {} }: ValueSchema): string[] {
  return Object.entries(properties).flatMap(([name, inner]) => [
    name,
    ...pathsOf(inner).map((path) => `${name}.${path}`),
  ]);
}

/**
 * The flags of each command, the variables, the routes with their fields, the methods and fields of gRPC, the exit
 * and error codes, the metrics with their labels, and the values of the chart.
 */
export async function observeNames(): Promise<Record<string, string[]>> {
  const names = observeOpenApi(OPENAPI);
  const add = (owner: string, name: string): void => void (names[owner] ??= []).push(name);

  const { stdout } = await runCli(["completion", "fish"]);
  for (const [, command = "", flags = ""] of stdout.matchAll(/= "(.+?)"' ((?:-[als] \S+ ?)+)/g)) {
    for (const [flag] of flags.matchAll(/-[als] \S+/g)) add(command, flag);
  }

  // The lists of this page are generated from the code, and `reference.test.ts` keeps them so.
  const variables = readDocument("docs/reference/configuration.md").match(/PROGLOG_\w+/g);
  for (const variable of new Set(variables)) add("variables", variable);

  const addFields = ({ typeName, fields, nestedMessages }: DescMessage): void => {
    for (const { number, name, proto } of fields) {
      add(typeName, `${number} ${name} ${proto.label} ${proto.typeName || proto.type}`);
    }
    nestedMessages.forEach(addFields);
  };
  for (const { services, messages, enums } of [file_log_v1_log, file_cluster_v1_cluster]) {
    for (const { parent, name, methodKind, input, output } of services.flatMap(
      (each) => each.methods,
    )) {
      add(parent.typeName, `${name} ${methodKind} ${input.name} ${output.name}`);
    }
    messages.forEach(addFields);
    for (const { parent, number, name } of enums.flatMap(({ values }) => values)) {
      add(parent.typeName, `${number} ${name}`);
    }
  }

  names["exit codes"] = Object.entries(EXIT).map(([name, number]) => `${number} ${name}`);
  names["error codes"] = Object.keys(ERROR_CODES);
  for (const { name, kind, labels = [] } of DEFINITIONS) {
    names[`proglog_${name}`] = [kind, ...labels];
  }
  const values = readDocument("deploy/helm/proglog/values.schema.json");
  names["chart values"] = pathsOf(JSON.parse(values) as ValueSchema);
  return names;
}
