import { Option } from "commander";
import type { Command } from "commander";
import { keyOf, loadConfig, SETTINGS } from "#server/agent";
import type { AgentConfig, Setting } from "#server/agent";
import { OTHER_SETTINGS } from "./help.ts";
import { notice } from "./output/notice.ts";
import type { Context } from "./run.ts";

/**
 * Adds a flag for each setting in `SETTINGS`. The help shows the `usual` ones first. `defaults`: texts that replace
 * those of the table.
 */
export function addAgentOptions(
  command: Command,
  usual: readonly (keyof AgentConfig)[],
  defaults: Readonly<Record<string, string>> = {},
): void {
  command.option(
    "--config-file <file>",
    "YAML or JSON file with settings, named like the flags without -- (default: PROGLOG_CONFIG_FILE)",
  );
  for (const [name, setting] of Object.entries(SETTINGS) as [
    keyof AgentConfig,
    Setting<unknown>,
  ][]) {
    const argument = setting.argument ?? "[true|false]";
    const text = defaults[name] ?? setting.fallbackText ?? String(setting.fallback());
    const option = new Option(
      `--${keyOf(name)} ${argument}`,
      `${setting.description} (default: ${text})`,
    );
    // A list can be given in one flag or in several.
    if (LISTS.includes(argument)) option.argParser(joinLists);
    if (!usual.includes(name)) option.helpGroup(OTHER_SETTINGS);
    command.addOption(option);
  }
}

export function isAgentFlag(flag: string): boolean {
  return ["configFile", ...Object.keys(SETTINGS)].some((name) => flag === `--${keyOf(name)}`);
}

/** Placeholders of the flags that take lists. */
const LISTS: readonly string[] = ["<origins>", "<hosts>", "<addresses>", "<keys>"];

function joinLists(value: string, before: string | undefined): string {
  return before === undefined ? value : `${before},${value}`;
}

/** The settings from the flags, the variables and the file. Prints their warnings. */
export async function configOf(
  { env, terminal, json }: Context,
  options: { readonly configFile?: string } & Readonly<Record<string, unknown>>,
  defaults?: Partial<AgentConfig>,
): Promise<AgentConfig> {
  const warnings: string[] = [];
  const config = await loadConfig({
    defaults,
    configFile: options.configFile,
    env,
    flags: settingFlags(options),
    onWarning: (text) => warnings.push(text),
  });
  for (const text of warnings)
    notice({ terminal, json: json || config.logFormat === "json" }, text);
  return config;
}

/** The options that are settings of the agent, without those of the command line, such as `--json`. */
function settingFlags(options: Readonly<Record<string, unknown>>): Record<string, unknown> {
  const names = new Set(Object.keys(SETTINGS));
  return Object.fromEntries(Object.entries(options).filter(([name]) => names.has(name)));
}
