/** Each test causes a message that suggests a command, and runs that command as it is printed. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import * as fs from "node:fs";
import { join } from "node:path";
import { describe, test, type TestContext } from "node:test";
import type { Server } from "../../../test/archive/log-program.ts";
import { orders, serverOf } from "../../../test/archive/writer-rig.ts";
import {
  append,
  ArchivedServers,
  untilArchived,
  valuesOf,
} from "../../../test/support/archived-server.ts";
import { until } from "../../../test/support/cluster.ts";
import { makeFolder } from "../../../test/support/program.ts";
import { runCli, succeeds } from "../../../test/support/server.ts";
import { commandPorts } from "../../storage/archive/catalog/catalog.ts";
import { claim } from "../../storage/archive/catalog/claim.ts";
import { openStore, runBackup } from "#storage/archive";
import { type MockS3, reply, startMockS3 } from "../../storage/archive/testing/mock-s3.ts";

/** The arguments of the last command in a text, as a shell splits them. */
function advisedIn(text: string, dataDir = ""): string[] {
  const [, quoted, line] =
    [...text.matchAll(/"proglog ([^"]+)"|: proglog (.+)/g)].at(-1) ?? assert.fail(text);
  const words = execFileSync("sh", ["-c", `printf '%s\\n' ${quoted ?? line}`], {
    encoding: "utf8",
  });
  return words
    .trimEnd()
    .split("\n")
    .map((word) => (word === "DIRECTORY" ? dataDir : word));
}

async function failureOf(args: string[], env = {}): Promise<string> {
  const { code, stderr } = await runCli(args, { env });
  assert.notEqual(code, 0, args.join(" "));
  return stderr;
}

/** A server with a continuous archive and two records, which are archived one after the other. */
async function setUp(t: TestContext) {
  const servers = new ArchivedServers(t);
  const agent = await servers.start("a", { nodeName: "a" });
  for (const value of ["one", "two"]) {
    await untilArchived(agent);
    await append(agent, value);
  }
  await untilArchived(agent);
  const restoredValues = async (): Promise<string[]> =>
    valuesOf(await servers.start("new", { archive: "" }));
  return { servers, agent, dataDir: servers.path("new"), restoredValues };
}

/** A bucket whose `head` is damaged. */
async function startDamagedS3(t: TestContext): Promise<MockS3> {
  const s3 = await startMockS3(t);
  const empty = reply(200, "<ListBucketResult><IsTruncated>false</IsTruncated></ListBucketResult>");
  const damaged = reply(200, "damaged", { etag: '"1"' });
  s3.replyWith((response, request) =>
    (request.url?.includes("list-type") ? empty : damaged)(response, request),
  );
  return s3;
}

describe("the commands that messages suggest", () => {
  test("check a backup, and write a lost or damaged head again", async (t) => {
    const { servers, agent, dataDir, restoredValues } = await setUp(t);
    const env = { PROGLOG_ADDRESS: agent.rpcAddress };
    const backup = servers.path("Ada's backup");
    for (const destination of [`${backup}.tar`, backup]) {
      await succeeds(advisedIn(await succeeds(["backup", destination], env)));
    }
    const heads = (): string[] =>
      fs.readdirSync(backup).flatMap((name) => (name.startsWith("head") ? join(backup, name) : []));
    const restore = ["restore", backup, "--data-dir", dataDir];
    for (const command of [
      ["backup", backup],
      ["archive", "status", backup],
      ["archive", "verify", backup],
      restore,
    ]) {
      for (const head of heads()) fs.truncateSync(head, 10);
      const damaged = await failureOf(command, env);
      assert.match(
        damaged,
        /move the "head" object and any "head.NUMBER" files out of the archive/,
      );
      for (const head of heads()) fs.rmSync(head);
      assert.deepEqual(advisedIn(await failureOf(command, env)), advisedIn(damaged));
      await succeeds(advisedIn(damaged));
      await succeeds(command, env);
    }
    assert.deepEqual(await restoredValues(), ["one", "two"]);
  });

  test("back up into a new destination after the loss of an earlier pack", async (t) => {
    const { servers, agent, dataDir, restoredValues } = await setUp(t);
    const env = { PROGLOG_ADDRESS: agent.rpcAddress };
    const old = servers.path("old");
    const next = servers.path("next");
    for (const value of ["three", "four", "five"]) {
      await append(agent, value);
      await succeeds(["backup", old], env);
    }
    const [, middle = ""] = fs.readdirSync(join(old, "packs")).sort();
    fs.rmSync(join(old, "packs", middle));
    assert.match(await failureOf(["backup", old], env), /back up to a new directory/);
    await succeeds(["backup", next], env);
    await succeeds(["restore", next, "--data-dir", dataDir]);
    assert.deepEqual(await restoredValues(), ["one", "two", "three", "four", "five"]);
  });

  test("write the head of a tar file again, in a directory", async (t) => {
    const { servers, agent, dataDir, restoredValues } = await setUp(t);
    const tar = servers.path("a.tar");
    const unpacked = servers.path("unpacked");
    await succeeds(["backup", tar], { PROGLOG_ADDRESS: agent.rpcAddress });
    const bytes = fs.readFileSync(tar);
    const at = bytes.lastIndexOf("PLAH");
    fs.writeFileSync(tar, bytes.fill(0, at, at + 4));
    const damaged = await failureOf(["restore", tar, "--data-dir", dataDir]);
    assert.match(damaged, /unpack the tar file into a directory, then move the "head" object /);
    fs.mkdirSync(unpacked);
    execFileSync("tar", ["-x", "-f", tar, "-C", unpacked]);
    fs.rmSync(join(unpacked, "head"));
    execFileSync("tar", ["-c", "-f", tar, "-C", unpacked, "packs"]);
    const headless = await failureOf(["archive", "status", tar]);
    assert.deepEqual(advisedIn(headless, unpacked), advisedIn(damaged, unpacked));
    await succeeds(advisedIn(damaged, unpacked));
    await succeeds(["restore", unpacked, "--data-dir", dataDir]);
    assert.deepEqual(await restoredValues(), ["one", "two"]);
  });

  test("write head again after the loss of a page, also beside a damaged pack", async (t) => {
    const folder = makeFolder(t);
    const backup = join(folder, "backup");
    const source = (await serverOf(orders(120))).source();
    await runBackup({ store: openStore(backup, { env: {} }), source, limits: { pageRowsMax: 2 } });
    const damage = (prefix: string, at: number): string => {
      const key = join(prefix, fs.readdirSync(join(backup, prefix)).sort().at(at) ?? assert.fail());
      fs.truncateSync(join(backup, key), 10);
      return key;
    };
    const page = damage("pages", 0);
    const pack = damage("packs", -2);
    const failure = await failureOf(["archive", "status", backup]);
    assert.match(
      failure,
      new RegExp(`${page} .* is damaged.* move the "head" object and any "head.NUMBER" files out`),
    );
    for (const name of fs.readdirSync(backup)) {
      if (name.startsWith("head")) fs.renameSync(join(backup, name), join(folder, name));
    }
    const { code, stdout, stderr } = await runCli(advisedIn(failure));
    assert.equal(code, 0, stderr);
    assert.ok(stderr.includes(`${pack} is damaged, so the rebuilt catalog omits it`), stderr);
    assert.match(stdout, /^all other objects are intact/m);
    const [, last = ""] = /^restorable: .* \(index (\d+)\)$/m.exec(stdout) ?? assert.fail(stdout);
    await succeeds(["restore", backup, "--data-dir", join(folder, "new"), "--to-index", last]);
  });

  test("restore what an unfinished first upload has, and are left out if that is nothing", async (t) => {
    const servers = new ArchivedServers(t);
    const refusalFor = async (name: string, server: Server): Promise<string> => {
      const archive = servers.path(name);
      const store = openStore(archive, { env: {} });
      const source = server.source();
      const ports = commandPorts({ store });
      const { catalog } = await claim(ports, {
        kind: "continuous",
        owner: source.clusterId,
        log: source,
        allowsGap: true,
      });
      const row = await catalog.upload(await source.pack(source.firstIndex, source.commitIndex));
      await catalog.update(() => ({ packs: [row] }));
      return servers.start("a", { archive, archiveRestore: true }).then(() => "", String);
    };
    const refusal = await refusalFor("Ada's archive", await serverOf(orders(60)));
    assert.match(refusal, /the first upload to .* is not a complete copy/);
    await succeeds(advisedIn(refusal, servers.path("new")));

    // The only pack ends before the log start, and the entries before it are deleted.
    const program = orders(60);
    program.removeAll();
    program.moveLogStart();
    const purged = await serverOf(orders(60, program));
    await purged.clean();
    assert.match(
      await refusalFor("purged", purged),
      /If that server is lost, use another location/,
    );
  });

  test("of a server have its S3 settings, also those of its variables", async (t) => {
    const s3 = await startDamagedS3(t);
    const settings = { archive: "s3://bucket/a b", archiveRestore: true, archiveRegion: "here" };
    const start = new ArchivedServers(t).start("a", settings, { env: s3.env });
    assert.deepEqual(advisedIn(await start.then(() => "", String)), [
      ...["archive", "verify", "s3://bucket/a b"],
      ...[
        "--archive-endpoint",
        s3.env["AWS_ENDPOINT_URL"],
        "--archive-region",
        "here",
        "--rebuild",
      ],
    ]);
  });

  test("have the S3 options of the command that failed", async (t) => {
    const { AWS_ENDPOINT_URL: endpoint = "", ...env } = (await startDamagedS3(t)).env;
    const options = ["--archive-endpoint", endpoint];
    const failure = await failureOf(["archive", "status", "s3://bucket/a/", ...options], env);
    assert.deepEqual(advisedIn(failure), [
      "archive",
      "verify",
      "s3://bucket/a",
      ...options,
      "--rebuild",
    ]);
  });

  test("restore what is before a lost tail object", async (t) => {
    const { servers, agent, dataDir, restoredValues } = await setUp(t);
    await append(agent, "three");
    await untilArchived(agent);
    const copy = servers.path("a copy");
    await agent.close();
    fs.cpSync(servers.archive, copy, { recursive: true });
    const files = fs.readdirSync(join(copy, "tail"), { recursive: true, withFileTypes: true });
    for (const path of files.flatMap((file) =>
      file.isFile() ? join(file.parentPath, file.name) : [],
    )) {
      if (fs.readFileSync(path).includes("two")) fs.rmSync(path);
    }
    const failure = await failureOf(["restore", copy, "--data-dir", dataDir]);
    await succeeds(advisedIn(failure, dataDir));
    assert.deepEqual(await restoredValues(), ["one"]);
  });

  test("take over a rebuilt archive that has no tail", async (t) => {
    const { servers, agent, dataDir } = await setUp(t);
    await agent.close();
    fs.rmSync(join(servers.archive, "tail"), { recursive: true });
    await servers.store.delete(["head"]);
    const restore = ["restore", servers.archive, "--data-dir", dataDir, "--take-over"];
    await succeeds(advisedIn(await failureOf(restore)));
    await succeeds(restore);
    await untilArchived(await servers.start("new"));
  });

  test("restore the archive of several voters, and give an archive to a recovered cluster", async (t) => {
    const { servers, agent, dataDir } = await setUp(t);
    const b = await servers.start("b", { nodeName: "b", startJoinAddrs: [agent.gossipAddress] });
    await until(() => agent.replica.status.configuration.voters.length === 2, "b does not vote");
    await untilArchived(agent);
    const refusal = await servers.start("c", { archiveRestore: true }).then(() => "", String);
    await succeeds(["backup", servers.path("backup")], { PROGLOG_ADDRESS: agent.rpcAddress });
    const ofBackup = servers.start("c", { archive: servers.path("backup"), archiveRestore: true });
    await assert.rejects(ofBackup, /contains backups, .* Use another location/);
    await Promise.all([agent.close(), b.close()]);
    await succeeds(advisedIn(refusal, dataDir));
    const restored = await servers.start("new");
    await untilArchived(restored);
    await restored.close();

    await succeeds(["cluster", "recover", dataDir, "--yes"]);
    const recovered = await servers.start("new");
    await until(() => recovered.archiveStatus()?.state === "stopped", "it continues the archive");
    const problem = recovered.archiveStatus()?.problem ?? "";
    await recovered.close();
    await succeeds(advisedIn(problem.split("If its log is behind")[0] ?? "", dataDir));
    const owner = await servers.start("new");
    await untilArchived(owner);
    assert.deepEqual(await valuesOf(owner), ["one", "two"]);
  });
});
