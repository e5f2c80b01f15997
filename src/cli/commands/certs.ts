import { homedir } from "node:os";
import * as path from "node:path";
import type { Command } from "commander";
import { Option } from "commander";
import type { CertificateKind } from "#server/auth";
import { misconfigured } from "#base";
import { initAuthority, issueFromFiles, writeBrowserFile } from "../certificates/files.ts";
import type { CertificateFiles } from "../certificates/files.ts";
import { wholeNumber } from "../client-options.ts";
import type { CommonOptions, Context, Run } from "../run.ts";
import { pathVariable, typedPath } from "../user-input.ts";

interface CertsOptions extends CommonOptions {
  readonly dir?: string;
  readonly days?: number;
}

interface NamedOptions extends CertsOptions {
  readonly name: string;
}

interface IssueOptions extends NamedOptions {
  readonly kind: CertificateKind;
  readonly host: readonly string[];
  readonly clusterName: string;
}

const DIRECTORY = [
  "--dir <directory>",
  "directory for the files (default: CONFIG_DIR, else ~/.proglog)",
] as const;

export function define(command: Command, run: Run): void {
  const init = command
    .command("init")
    .description("create a certificate authority, in the files ca.pem and ca-key.pem");
  addCommon(init)
    .option("--name <name>", "CA name", "proglog authority")
    .action((options: NamedOptions) =>
      run(options, async (context) => {
        const files = await initAuthority(folderOf(context, options), options.name, options.days);
        printFiles(context, files);
      }),
    );
  const issue = command
    .command("issue")
    .description(
      "create a certificate and its private key, in the files <name>.pem and <name>-key.pem",
    );
  addCommon(issue)
    .addOption(
      new Option(
        "--kind <kind>",
        "certificate type: server (presented to clients), client, or peer (used between servers)",
      )
        .choices(["server", "client", "peer"])
        .makeOptionMandatory(),
    )
    .requiredOption(
      "--name <name>",
      "client name in the ACL, host name of a server, or --node-name of a peer",
    )
    .addOption(
      new Option(
        "--host <hosts>",
        "additional host names and addresses of a server, separated by commas; can be repeated",
      )
        .argParser((value, before: readonly string[]) => [...before, value])
        .default([], "none"),
    )
    .option("--cluster-name <name>", "cluster name, for peer certificates", "proglog")
    .action((options: IssueOptions) =>
      run(options, async (context) => {
        const { kind, name, host: hosts, clusterName, days } = options;
        const folder = folderOf(context, options);
        printFiles(context, await issueFromFiles(folder, { kind, name, hosts, clusterName, days }));
      }),
    );
  command
    .command("browser")
    .description(
      "write a client's certificate and key to <name>.p12 for a browser, and print the file's password",
    )
    .requiredOption("--name <name>", "name of the client")
    .option(...DIRECTORY)
    .option("--json", "print the path and the password as a JSON object")
    .action((options: NamedOptions) =>
      run(options, async (context) => {
        const written = await writeBrowserFile(folderOf(context, options), options.name);
        if (context.json) context.out.json(written);
        else context.out.write(`${written.file}\npassword: ${written.password}\n`);
      }),
    );
}

function addCommon(command: Command): Command {
  return command
    .option(...DIRECTORY)
    .option(
      "--days <number>",
      "days until the certificate expires (default: 365, or 3650 for a CA)",
      wholeNumber(1),
    )
    .option("--json", "print the paths of the files as a JSON object");
}

/**
 * The certificate folder. Without `--dir`, it is `CONFIG_DIR` or `~/.proglog`, as in _Distributed Services with Go_.
 */
function folderOf({ env }: Context, { dir }: CertsOptions): string {
  const folder = dir === undefined ? pathVariable(env, "CONFIG_DIR") : typedPath(dir, "--dir");
  if (folder !== undefined && folder !== "") return folder;
  if (homedir() === "") {
    throw misconfigured(
      "this user has no home directory in which to store the certificates: set --dir",
    );
  }
  return path.join(homedir(), ".proglog");
}

function printFiles({ json, out }: Context, files: CertificateFiles): void {
  if (json) out.json(files);
  else for (const file of [files.cert, files.key]) out.write(`${file}\n`);
}
