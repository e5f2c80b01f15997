/**
 * Needs `protoc`, a `python3` with fastavro, and the folder of a copy of the JSON Schema Test Suite in
 * `JSON_SCHEMA_SUITE`.
 */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { create, fromBinary, toBinary, toJsonString } from "@bufbuild/protobuf";
import { FileDescriptorProtoSchema, FileDescriptorSetSchema } from "@bufbuild/protobuf/wkt";
import type { FileDescriptorProto } from "@bufbuild/protobuf/wkt";
import type { Schema } from "../../../src/schemas/formats/index.ts";
import { parseProtobuf } from "../../../src/schemas/formats/protobuf/link.ts";
import { jobs, readerOf, reasons, schemaOf } from "../../../src/schemas/formats/testing/direct.ts";
import { PROTO2, PROTO3 } from "../../../src/schemas/formats/testing/samples.ts";
import {
  agreeWithAvsc,
  fuzzAvro,
  fuzzProtobuf,
} from "../../../src/schemas/formats/testing/seeded.ts";
import { total } from "../../prove/proof.ts";
import type { Figures, Proof } from "../../prove/proof.ts";

const ROOT = join(import.meta.dirname, "../../..");
const PROTO_FOLDERS = [
  "proto",
  "node_modules/@grpc/reflection/build/proto/grpc",
  "node_modules/grpc-health-check/proto",
  ...["", "xds", "protoc-gen-validate"].map((name) => `node_modules/@grpc/grpc-js/proto/${name}`),
];

/** protoc must make our descriptor, from the original and from our canonical text. */
function descriptors(): Figures {
  const texts = new Map([
    ["two", PROTO2],
    ["three", PROTO3],
  ]);
  for (const folder of PROTO_FOLDERS) {
    for (const name of readdirSync(join(ROOT, folder), { recursive: true, encoding: "utf8" })) {
      if (name.endsWith(".proto")) texts.set(name, readFileSync(join(ROOT, folder, name), "utf8"));
    }
  }
  const load = (text: string): Schema => {
    const imports = [...texts].filter(([name]) => text.includes(`import "${name}"`));
    return schemaOf(
      "PROTOBUF",
      text,
      Object.fromEntries(imports.map(([name, each]) => [name, load(each)])),
    );
  };
  const cwd = mkdtempSync(join(tmpdir(), "proglog-protoc-"));
  const schemas = [...new Set(texts.values())].map(load);
  try {
    for (const schema of schemas) {
      const { file, registry } = parseProtobuf(schema);
      const imports = [...registry.files].filter((each) => each !== file).map(({ proto }) => proto);
      writeFileSync(
        join(cwd, "in"),
        toBinary(FileDescriptorSetSchema, create(FileDescriptorSetSchema, { file: imports })),
      );
      // protoc gives empty options to a method that ends with braces.
      const plain = (of: FileDescriptorProto = assert.fail()): unknown =>
        JSON.parse(
          toJsonString(FileDescriptorProtoSchema, of, { registry }).replaceAll(',"options":{}', ""),
        );
      for (const text of [schema.text, jobs.parse(schema).canonical]) {
        writeFileSync(join(cwd, "default"), text);
        execFileSync("protoc", ["-I.", "--descriptor_set_in=in", "-oout", "default"], {
          cwd,
          stdio: "pipe",
        });
        const [theirs] = fromBinary(FileDescriptorSetSchema, readFileSync(join(cwd, "out"))).file;
        assert.deepEqual(plain(file.proto), plain(theirs));
      }
    }
  } finally {
    rmSync(cwd, { recursive: true });
  }
  return { files: schemas.length };
}

const FASTAVRO = `
import base64, fastavro, io, json, sys
def plain(value):
    if isinstance(value, dict): return {key: plain(each) for key, each in value.items()}
    if isinstance(value, list): return [plain(each) for each in value]
    if isinstance(value, bytes): return base64.b64encode(value).decode()
    return str(value) if isinstance(value, int) and abs(value) >= 2**53 else value
json.dump([plain(fastavro.schemaless_reader(io.BytesIO(bytes.fromhex(data)), schema))
           for schema, data in json.load(sys.stdin)], sys.stdout)`;

function avro(): Figures {
  const cases = Array.from({ length: 2_000 }, (_, seed) => agreeWithAvsc(seed));
  const input = JSON.stringify(cases.map(({ schema, bytes }) => [schema, bytes.toString("hex")]));
  const output = execFileSync("python3", ["-c", FASTAVRO], {
    input,
    encoding: "utf8",
    maxBuffer: 2 ** 28,
  });
  assert.deepEqual(
    JSON.parse(output),
    cases.map(({ json }) => json),
  );
  return { schemas: cases.length };
}

function fuzzing(): Figures {
  let refusals = fuzzProtobuf(1, 50_000);
  for (let seed = 0; seed < 500; seed++) refusals += fuzzAvro(seed, 100);
  return { payloads: 100_000, refusals };
}

interface Group {
  readonly description: string;
  readonly schema: object | boolean;
  readonly tests: readonly { description: string; data: unknown; valid: boolean }[];
}

const DRAFTS = {
  draft4: "draft-04",
  draft6: "draft-06",
  draft7: "draft-07",
  "draft2019-09": "draft/2019-09",
  "draft2020-12": "draft/2020-12",
};

/** The required cases. Those of `vocabulary.json` need a metaschema from a URL. */
function jsonSuite(): Figures {
  const suite = process.env["JSON_SCHEMA_SUITE"] ?? assert.fail("JSON_SCHEMA_SUITE is not set");
  const figures = { passed: 0, unsupported: 0 };
  const wrong: string[] = [];
  for (const [draft, path] of Object.entries(DRAFTS)) {
    const folder = join(suite, "tests", draft);
    for (const name of readdirSync(folder).filter((each) => each.endsWith(".json"))) {
      for (const group of JSON.parse(readFileSync(join(folder, name), "utf8")) as Group[]) {
        const $schema = `https://json-schema.org/${path}/schema`;
        const schema = schemaOf(
          "JSON",
          typeof group.schema === "object" ? { $schema, ...group.schema } : group.schema,
        );
        const title = `${draft}/${name}: ${group.description}`;
        try {
          jobs.parse(schema);
        } catch (caught) {
          const isRemote =
            /localhost:1234|"\$ref":"https?:\/\/json-schema.org/.test(schema.text) &&
            !/^(anchor|id)\./.test(name);
          assert.match(
            String(caught),
            isRemote ? /not fetched|not supported/ : /not supported/,
            title,
          );
          figures.unsupported += group.tests.length;
          continue;
        }
        assert.equal(reasons(schema, schema), "", title);
        const reader = readerOf(schema);
        for (const { description, data, valid } of group.tests) {
          if (name === "vocabulary.json") figures.unsupported += 1;
          else if ((reader.problem(JSON.stringify(data)) === "") === valid) figures.passed += 1;
          else wrong.push(`${title}: ${description}`);
        }
      }
    }
  }
  assert.deepEqual(wrong, []);
  return figures;
}

const PARTS = [descriptors, avro, fuzzing, jsonSuite];

export const proof: Proof = {
  name: "schema-formats",
  title: "The formats agree with protoc, avsc, fastavro and the JSON Schema Test Suite",
  parts: PARTS.length,
  run: (part) => Promise.resolve((PARTS[part] ?? assert.fail())()),
  summary: (parts) =>
    `${total(parts, "files")} .proto files; ${total(parts, "schemas")} Avro schemas; ` +
    `${total(parts, "payloads")} damaged payloads, ${total(parts, "refusals")} refused; ` +
    `${total(parts, "passed")} cases of JSON Schema, and ${total(parts, "unsupported")} unsupported`,
};
