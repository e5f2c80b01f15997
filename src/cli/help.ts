/** The order of the options in the help of all commands. */
import { Help } from "commander";
import type { Command, HelpConfiguration, Option } from "commander";

/** The heading of the options that say how to reach a server. */
export const CONNECTION_OPTIONS = "Connection options:";

/** The heading of the settings that most servers do not need. */
export const OTHER_SETTINGS = "Other settings:";

const COMMON_FLAGS: readonly string[] = ["--json", "--help"];

/** Lists a command's own options before the shared option groups, regardless of the order in which they were added. */
export const HELP: HelpConfiguration = {
  visibleOptions(this: Help, command: Command): Option[] {
    const options = Help.prototype.visibleOptions.call(this, command);
    return options.toSorted((a, b) => rankOf(a) - rankOf(b));
  },
  // Order the groups by the sorted options. By default, Commander uses the order in which options were added.
  groupItems(this: Help, _added, visible, groupOf) {
    return new Help().groupItems(visible, visible, groupOf);
  },
};

function rankOf({ helpGroupHeading, long = "" }: Option): number {
  if (helpGroupHeading === CONNECTION_OPTIONS || helpGroupHeading === OTHER_SETTINGS) return 2;
  return COMMON_FLAGS.includes(long) ? 1 : 0;
}
