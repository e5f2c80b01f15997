import assert from "node:assert/strict";
import { test } from "node:test";
import { containerLimitBytes } from "./cgroup.ts";

const V2 = "30 23 0:26 / /sys/fs/cgroup rw shared:4 - cgroup2 cgroup2 rw,memory_recursiveprot";
const v1 = (root: string) =>
  `40 36 0:36 ${root} /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory`;

function limitWith(cgroup: string, mountinfo: string, files: Record<string, string>, ofNode = 0) {
  const all: Record<string, string> = { cgroup, mountinfo, ...files };
  const read = (path: string) =>
    `${all[path.replace(/^\/(proc\/self|sys\/fs\/cgroup)\//, "")] ?? ""}\n`;
  return containerLimitBytes(read, ofNode);
}

test("the limit of a systemd slice applies to its services", () => {
  const files = {
    "a.slice/memory.max": "300",
    "a.slice/b.service/memory.max": "max",
    "other.slice/memory.max": "1",
  };
  assert.equal(limitWith("0::/a.slice/b.service", V2, files), 300);
  assert.equal(
    limitWith("0::/a.slice/b.service", V2, { ...files, "a.slice/b.service/memory.high": "200" }),
    200,
  );
});

test("a container with its own cgroup namespace has its limit at the root", () => {
  assert.equal(limitWith("0::/", V2, { "memory.max": "300" }), 300);
});

test("the soft limit of cgroup v1 is ignored, although Node reports it", () => {
  const files = {
    "memory/memory.limit_in_bytes": "500",
    "memory/memory.soft_limit_in_bytes": "100",
  };
  assert.equal(
    limitWith("4:memory:/docker/a b\n0::/", `${V2}\n${v1("/docker/a\\040b")}`, files, 100),
    500,
  );
});

test("cgroup v1 reports the limit of an ancestor that is not mounted", () => {
  const files = { "memory/memory.stat": "rss 1\nhierarchical_memory_limit 400" };
  assert.equal(limitWith("4:cpu,memory:/pod/a", v1("/pod/a"), files), 400);
});

test("without a visible cgroup, only Node's limit counts", () => {
  assert.equal(limitWith("", "", {}), Infinity);
  assert.equal(
    limitWith("4:memory:/a", v1("/b"), { "memory/memory.limit_in_bytes": "1" }, 700),
    700,
  );
});
