import assert from "node:assert/strict";
import { mkdirSync, renameSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import promises from "node:fs/promises";
import { syncBuiltinESMExports } from "node:module";
import { join } from "node:path";
import { describe, test } from "node:test";
import type { TestContext } from "node:test";
import { needsSymlinks } from "../../../test/support/capabilities.ts";
import { credentials } from "../../../test/support/credentials.ts";
import { failCalls } from "../../../test/support/file-errors.ts";
import { makeFolder } from "../../../test/support/program.ts";
import { silentObserver } from "#base";
import type { Clock, Observer } from "#base";
import { Reloaded } from "./reloaded.ts";
import { openTlsFiles } from "./tls.ts";

/** A clock without timers: the test starts the checks itself. */
const still: Clock = { now: Date.now, monotonic: () => 0, after: () => () => undefined };

function recording(): Observer & { readonly told: string[] } {
  const told: string[] = [];
  return {
    ...silentObserver,
    told,
    log: (level, event, fields) =>
      void told.push(`${level} ${event} ${String(fields?.["reason"])}`),
  };
}

async function lookTwice(files: { check(): Promise<void> }): Promise<void> {
  await files.check();
  await files.check();
}

describe("files that are read again", () => {
  async function openText(t: TestContext) {
    const folder = makeFolder(t);
    const path = join(folder, "file");
    writeFileSync(path, "one");
    const observer = recording();
    const load = ([content]: readonly Buffer[]): string => {
      const text = String(content);
      if (text.startsWith("bad")) throw new Error(`it is\n${text}`);
      return text;
    };
    const files = await Reloaded.open({
      name: "file",
      paths: [path],
      load,
      clock: still,
      observer,
    });
    t.after(() => files.close());
    return { folder, path, files, observer };
  }

  test("changed files that cannot be read because of too few file descriptors are read again", async (t) => {
    const { path, files, observer } = await openText(t);
    writeFileSync(path, "another");
    const shortage = { code: "EMFILE", syscall: "open", path };
    const reading = t.mock.method(promises, "readFile", () =>
      Promise.reject(Object.assign(new Error("EMFILE: too many open files"), shortage)),
    );
    syncBuiltinESMExports();
    try {
      await lookTwice(files);
    } finally {
      reading.mock.restore();
      syncBuiltinESMExports();
    }
    assert.equal(reading.mock.callCount(), 1);
    assert.deepEqual([files.value, observer.told], ["one", []]);
    await files.check();
    assert.equal(files.value, "another");
  });

  test("a read error is logged once, and the change takes effect when the file is readable", async (t) => {
    const { path, files, observer } = await openText(t);
    writeFileSync(path, "another");
    {
      using _failing = failCalls(promises, "readFile", path);
      await lookTwice(files);
      await lookTwice(files);
    }
    assert.match(observer.told.join("\n"), /^error file\.refused .+ cannot be read: EIO.*$/);
    await lookTwice(files);
    assert.equal(files.value, "another");
    await lookTwice(files);
    assert.equal(files.version, 2);
  });

  test("a change is used after two equal checks, and logged", async (t) => {
    const { path, files, observer } = await openText(t);
    const heard: string[] = [];
    files.onChange((value) => heard.push(value));
    writeFileSync(path, "two");
    await files.check();
    assert.equal(files.value, "one");
    writeFileSync(path, "three");
    await files.check();
    assert.equal(files.value, "one");
    await files.check();
    assert.deepEqual([files.value, files.version, heard], ["three", 2, ["three"]]);
    await lookTwice(files);
    assert.deepEqual(observer.told, ["info file.reloaded undefined"]);
  });

  test("invalid files leave the old value in use, are logged once on one line, and may be corrected", async (t) => {
    const { path, files, observer } = await openText(t);
    writeFileSync(path, "bad");
    await lookTwice(files);
    await lookTwice(files);
    rmSync(path);
    await lookTwice(files);
    assert.deepEqual([files.value, files.version], ["one", 1]);
    assert.deepEqual(observer.told[0], "error file.refused it is bad");
    assert.match(observer.told[1] ?? "", /^error file\.refused .+ cannot be read: ENOENT/);
    assert.equal(observer.told.length, 2);
    writeFileSync(path, "good");
    await lookTwice(files);
    assert.equal(files.value, "good");
  });

  test("a file is reloaded after a symlink swap, as in Kubernetes", needsSymlinks, async (t) => {
    const folder = makeFolder(t);
    for (const version of ["v1", "v2"]) {
      mkdirSync(join(folder, version));
      writeFileSync(join(folder, version, "file"), version);
    }
    symlinkSync("v1", join(folder, "data"));
    symlinkSync("data/file", join(folder, "file"));
    const load = ([content]: readonly Buffer[]): string => String(content);
    const files = await Reloaded.open({
      name: "file",
      paths: [join(folder, "file")],
      load,
      clock: still,
    });
    t.after(() => files.close());
    symlinkSync("v2", join(folder, "data-new"));
    renameSync(join(folder, "data-new"), join(folder, "data"));
    await lookTwice(files);
    assert.equal(files.value, "v2");
  });
});

describe("TLS files", () => {
  async function open(t: TestContext) {
    const made = await credentials();
    const folder = makeFolder(t);
    const paths = {
      certFile: join(folder, "cert.pem"),
      keyFile: join(folder, "key.pem"),
      caFile: join(folder, "ca.pem"),
    };
    const write = (cert: string, key: string, ca: string): void => {
      writeFileSync(paths.certFile, cert);
      writeFileSync(paths.keyFile, key);
      writeFileSync(paths.caFile, ca);
    };
    write(made.server.cert, made.server.key, made.authority.cert);
    const observer = recording();
    const opening = () => openTlsFiles(paths, "server", { clock: still, observer });
    return { made, paths, write, observer, opening };
  }

  test("each invalid file is named in the error, and the old certificate stays in use", async (t) => {
    const { made, paths, write, observer, opening } = await open(t);
    const files = await opening();
    t.after(() => files.close());
    const before = files.value;
    const { server, authority, root, otherAuthority } = made;
    const half = server.cert.slice(0, server.cert.length / 2);
    const mistakes: readonly [string, string, string, RegExp][] = [
      [half, server.key, authority.cert, /cert\.pem is truncated/],
      ["", server.key, authority.cert, /cert\.pem is empty/],
      [
        server.cert,
        root.key,
        authority.cert,
        /key\.pem does not contain the private key for .*cert\.pem/,
      ],
      [
        server.cert,
        server.key.slice(0, 60),
        authority.cert,
        /key\.pem contains a private key that/,
      ],
      [
        server.cert,
        server.cert,
        authority.cert,
        /key\.pem does not contain a private key \(found a PEM block of type "CERTIFICATE"/,
      ],
      [server.cert, server.key, "", /ca\.pem is empty/],
      [
        server.cert,
        server.key,
        server.cert,
        /ca\.pem contains a certificate that is not a CA certificate/,
      ],
      [
        root.cert,
        root.key,
        authority.cert,
        /cert\.pem contains a certificate that is not valid for servers/,
      ],
      [made.expired.cert, made.expired.key, authority.cert, /cert\.pem expired on/],
      [
        made.notYetValid.cert,
        made.notYetValid.key,
        authority.cert,
        /cert\.pem is not valid before/,
      ],
      [
        server.cert.replace(/[A-Za-z]{9}/g, "AAAAAAAAA"),
        server.key,
        authority.cert,
        /cannot be read|no certificate/,
      ],
    ];
    for (const [cert, key, ca, says] of mistakes) {
      write(cert, key, ca);
      await lookTwice(files);
      assert.match(observer.told.at(-1) ?? "", says);
      assert.equal(files.value, before);
      await assert.rejects(opening(), (error: { code: string; message: string }) => {
        assert.equal(error.code, "CONFIGURATION");
        return says.test(error.message);
      });
    }
    assert.equal(observer.told.length, mistakes.length);
    rmSync(paths.keyFile);
    await assert.rejects(opening(), { code: "CONFIGURATION", message: /key\.pem/ });

    const { cert, key } = made.serverOnly;
    write(cert, key, otherAuthority.cert + authority.cert);
    await lookTwice(files);
    assert.equal(files.value.authorities.length, 2);
    assert.notEqual(files.value, before);
  });

  test("a peer's certificate must be valid for both ends", async (t) => {
    const { made, paths, write } = await open(t);
    await assert.rejects(
      openTlsFiles(paths, "peer"),
      /not valid for both server and client authentication/,
    );
    write(made.peer.cert, made.peer.key, made.authority.cert);
    (await openTlsFiles(paths, "peer")).close();
  });
});
