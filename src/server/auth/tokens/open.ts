import { errorText, misconfigured, systemClock } from "#base";
import type { Observer } from "#base";
import type { TokenRules } from "./claims.ts";
import { credentialsOf, discoverKeys } from "./discovery.ts";
import type { Provider } from "./discovery.ts";
import type { KeySource } from "./key-set.ts";
import { openKeysFile } from "./keys-file.ts";
import { ProviderKeys } from "./provider-keys.ts";
import { Tokens } from "./tokens.ts";

export interface TokenSettings extends TokenRules, Provider {
  /** If empty, the keys come from the issuer's discovery document. */
  readonly keysFile: string;
}

/** Rejects with `CONFIGURATION` if one of the files is unusable. It does not wait for the provider. */
export async function openTokens(settings: TokenSettings, observer: Observer): Promise<Tokens> {
  const { keysFile } = settings;
  const keys = await (keysFile === ""
    ? openProvider(settings, observer)
    : openKeysFile(keysFile, observer));
  return new Tokens({ rules: settings, keys, clock: systemClock, observer });
}

async function openProvider(provider: Provider, observer: Observer): Promise<KeySource> {
  await credentialsOf(provider).catch((error: unknown) => {
    throw misconfigured(errorText(error));
  });
  const fetchKeys = (signal: AbortSignal) => discoverKeys(provider, signal);
  return new ProviderKeys({ fetchKeys, clock: systemClock, observer });
}
