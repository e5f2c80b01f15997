import { Option } from "commander";
import type { Command } from "commander";
import type { ClientTls } from "../client/index.ts";
import { CONNECTION_OPTIONS } from "./help.ts";
import type { CommonOptions, Context } from "./run.ts";
import { pathVariable, typedPath, variable } from "./user-input.ts";

/** Files for TLS: the authority of the servers, and the client's own certificate. */
export interface TlsOptions extends CommonOptions {
  readonly tlsCaFile?: string;
  readonly tlsCertFile?: string;
  readonly tlsKeyFile?: string;
  readonly tlsServerName?: string;
}

const TLS_FLAGS: Readonly<Record<string, string>> = {
  "--tls-ca-file <file>":
    "authority that signs the servers, in PEM; enables TLS (default: PROGLOG_TLS_CA_FILE)",
  "--tls-cert-file <file>": "certificate of this client, in PEM (default: PROGLOG_TLS_CERT_FILE)",
  "--tls-key-file <file>": "private key of --tls-cert-file, in PEM (default: PROGLOG_TLS_KEY_FILE)",
  "--tls-server-name <name>":
    "name in the server's certificate, if it differs from the address (default: PROGLOG_TLS_SERVER_NAME)",
};

export function addTlsOptions(command: Command): void {
  for (const [flags, text] of Object.entries(TLS_FLAGS)) {
    command.addOption(new Option(flags, text).helpGroup(CONNECTION_OPTIONS));
  }
}

/** The files from flags, else from variables such as `PROGLOG_TLS_CA_FILE`. Undefined: plaintext. */
export function tlsOf({ env }: Context, options: TlsOptions): ClientTls | undefined {
  const file = (value: string | undefined, flag: string): string | undefined => {
    if (value !== undefined) return given(typedPath(value, `--${flag}`));
    return pathVariable(env, `PROGLOG_${flag.replaceAll("-", "_").toUpperCase()}`);
  };
  const serverName = options.tlsServerName ?? variable(env, "PROGLOG_TLS_SERVER_NAME");
  const files = {
    caFile: file(options.tlsCaFile, "tls-ca-file"),
    certFile: file(options.tlsCertFile, "tls-cert-file"),
    keyFile: file(options.tlsKeyFile, "tls-key-file"),
  };
  if (Object.values(files).every((file) => file === undefined)) return undefined;
  return { ...files, serverName: given(serverName) };
}

function given(text: string | undefined): string | undefined {
  return text === "" ? undefined : text;
}
