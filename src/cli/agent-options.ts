import { Option } from "commander";
import type { Command } from "commander";
import { keyOf, loadConfig, SETTINGS } from "#agent";
import type { AgentConfig, SettingName } from "#agent";
import { OTHER_SETTINGS } from "./help.ts";
import { notice } from "./output/notice.ts";
import type { CommonOptions, Context } from "./run.ts";

/** The options of `agent` and `dev`. They include the settings, keyed by name. */
export interface ServerOptions extends CommonOptions, Partial<Record<SettingName, unknown>> {
  readonly configFile?: string;
}

const NAMES = Object.keys(SETTINGS) as SettingName[];

/**
 * Adds a flag for each setting in `SETTINGS`. The help lists the `usual` settings first, and shows `defaults` in place
 * of the built-in defaults.
 */
export function addAgentOptions(
  command: Command,
  usual: readonly SettingName[],
  defaults: Partial<AgentConfig> = {},
): void {
  command.option(
    "--config-file <file>",
    "YAML or JSON file with settings, named like the flags without -- (default: PROGLOG_CONFIG_FILE)",
  );
  for (const name of NAMES) {
    const setting = SETTINGS[name];
    const argument = setting.argument ?? "[true|false]";
    const text = String(defaults[name] ?? setting.fallbackText ?? setting.fallback());
    const option = new Option(
      `--${keyOf(name)} ${argument}`,
      `${setting.description} (default: ${text})`,
    );
    // If a flag that takes a list is repeated, combine its values.
    if (LISTS.includes(argument)) option.argParser(joinLists);
    if (!usual.includes(name)) option.helpGroup(OTHER_SETTINGS);
    command.addOption(option);
  }
}

export function isAgentFlag(flag: string): boolean {
  return ["configFile", ...NAMES].some((name) => flag === `--${keyOf(name)}`);
}

/** A flag takes a list if its argument is shown in the help as one of these placeholders. */
const LISTS: readonly string[] = ["<origins>", "<hosts>", "<addresses>", "<keys>"];

function joinLists(value: string, before: string | undefined): string {
  return before === undefined ? value : `${before},${value}`;
}

/** Loads the agent's settings from flags, environment variables and the config file, and prints any warnings. */
export async function configOf(
  { env, terminal, json }: Context,
  options: ServerOptions,
  defaults?: Partial<AgentConfig>,
): Promise<AgentConfig> {
  const warnings: string[] = [];
  const config = await loadConfig({
    defaults,
    configFile: options.configFile,
    env,
    flags: Object.fromEntries(Object.entries(options).filter(([name]) => name in SETTINGS)),
    onWarning: (text) => warnings.push(text),
  });
  for (const text of warnings) {
    notice({ terminal, json: json || config.logFormat === "json" }, text);
  }
  return config;
}
