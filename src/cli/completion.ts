import type { Argument, Command, Option } from "commander";

/** The words that can follow one command, such as `proglog cluster status`. */
interface CommandNode {
  /** The full name of the command, such as `proglog cluster status`. */
  readonly path: string;
  readonly commands: readonly Command[];
  readonly options: readonly Option[];
  /** Possible values of the command's argument. */
  readonly words: readonly string[];
}

export const SHELLS = ["bash", "zsh", "fish"] as const;
export type Shell = (typeof SHELLS)[number];

/** Returns a script that completes commands, options and their values. All commands of `program` must be loaded. */
export function completionScript(shell: Shell, program: Command): string {
  const nodes = nodesOf(program, program.name());
  return { bash, zsh, fish }[shell](nodes);
}

function nodesOf(command: Command, path: string): CommandNode[] {
  const { commands, options, registeredArguments } = command;
  const words = registeredArguments.flatMap(({ argChoices }: Argument) => argChoices ?? []);
  const below = commands.flatMap((one) => nodesOf(one, `${path} ${one.name()}`));
  return [
    {
      path,
      commands,
      options: [
        ...options.filter(({ hidden }) => !hidden),
        command.createOption("-h, --help", "display help for command"),
      ],
      words,
    },
    ...below,
  ];
}

/** Whether the value of an option is a file or a directory. */
function isFile({ flags }: Option): boolean {
  return /<(?:file|directory)>/.test(flags);
}

/** The possible values of an option: its choices, or those in a placeholder such as `<always|relaxed>`. Empty for free text. */
function valuesOf({ argChoices, flags }: Option): readonly string[] {
  const words = argChoices ?? /<(\w+(?:\|\w+)+)>/.exec(flags)?.[1]?.split("|") ?? [];
  return words.filter((word) => word !== "number");
}

/** The short and the long flag of an option. */
function namesOf({ short, long }: Option): string[] {
  return [short, long].filter((name) => name !== undefined);
}

/**
 * Generates shell code that tracks the subcommand typed so far in `$place`. It appends `word` if the result is a known
 * command, such as `proglog cluster`.
 */
function pathCase(nodes: readonly CommandNode[], word: string): string {
  const paths = nodes.slice(1).map(({ path }) => quoted(path));
  return `case "$place ${word}" in ${paths.join("|")}) place="$place ${word}" ;; esac`;
}

/**
 * Generates a shell `case` branch for each option that takes a value. `act` returns the shell code that completes from
 * a list of words, and `files` is the shell code that completes file paths.
 */
function valueCases(
  nodes: readonly CommandNode[],
  act: (words: readonly string[]) => string,
  files: string,
): string[] {
  return nodes.flatMap(({ path, options }) =>
    options
      .filter(({ required }) => required)
      .map((option) => {
        const names = namesOf(option).map((name) => quoted(`${path} ${name}`));
        return `    ${names.join("|")}) ${isFile(option) ? files : act(valuesOf(option))}; return ;;`;
      }),
  );
}

function bash(nodes: readonly CommandNode[]): string {
  const words = nodes.map(({ path, commands, options, words: own }) => {
    const names = [
      ...commands.map((one) => one.name()),
      ...own,
      ...options.map(({ long }) => long),
    ];
    return `    ${quoted(path)}) words=${quoted(names.join(" "))} ;;`;
  });
  const complete = (list: string): string => `COMPREPLY=($(compgen -W ${list} -- "$word"))`;
  return [
    "_proglog() {",
    '  local place=proglog word="${COMP_WORDS[COMP_CWORD]}" before="${COMP_WORDS[COMP_CWORD-1]}" words i',
    "  COMPREPLY=()",
    "  for ((i = 1; i < COMP_CWORD; i++)); do",
    `    ${pathCase(nodes, "${COMP_WORDS[i]}")}`,
    "  done",
    '  case "$place $before" in',
    ...valueCases(
      nodes,
      (list) => complete(quoted(list.join(" "))),
      "compopt -o default 2>/dev/null",
    ),
    "  esac",
    '  case "$place" in',
    ...words,
    "  esac",
    `  ${complete('"$words"')}`,
    "}",
    "complete -F _proglog proglog",
  ].join("\n");
}

function zsh(nodes: readonly CommandNode[]): string {
  const described = nodes.map(({ path, commands, options, words }) => {
    const all = [
      ...commands.map((one) => `${one.name()}:${one.description()}`),
      ...words,
      ...options.map(({ long = "", description }) => `${long}:${description}`),
    ];
    return `    ${quoted(path)}) found=(${all.map(quoted).join(" ")}) ;;`;
  });
  return [
    "#compdef proglog",
    "_proglog() {",
    "  local place=proglog i",
    "  local -a found",
    "  for ((i = 2; i < CURRENT; i++)); do",
    `    ${pathCase(nodes, "${words[i]}")}`,
    "  done",
    '  case "$place ${words[CURRENT-1]}" in',
    ...valueCases(nodes, (list) => `compadd -- ${list.map(quoted).join(" ")}`, "_files"),
    "  esac",
    '  case "$place" in',
    ...described,
    "  esac",
    "  _describe proglog found",
    "}",
    "compdef _proglog proglog",
  ].join("\n");
}

function fish(nodes: readonly CommandNode[]): string {
  const paths = nodes.slice(1).map(({ path }) => quoted(path));
  const lines = nodes.flatMap(({ path, commands, options, words }) => {
    const start = `complete -c proglog -n ${quoted(`test (__proglog_place) = "${path}"`)}`;
    return [
      ...commands.map((one) => `${start} -a ${one.name()} -d ${quoted(one.description())}`),
      ...words.map((word) => `${start} -a ${word}`),
      ...options.map((option) => {
        const { short, long = "", description } = option;
        const names = `${short === undefined ? "" : `-s ${short.slice(1)} `}-l ${long.slice(2)}`;
        const values = isFile(option) ? " -r -F" : ` -x -a ${quoted(valuesOf(option).join(" "))}`;
        return `${start} ${names}${option.required ? values : ""} -d ${quoted(description)}`;
      }),
    ];
  });
  return [
    "function __proglog_place",
    "  set -l place proglog",
    "  for word in (commandline -opc)[2..-1]",
    `    contains -- "$place $word" ${paths.join(" ")}; and set place "$place $word"`,
    "  end",
    "  echo $place",
    "end",
    "complete -c proglog -f",
    ...lines,
  ].join("\n");
}

/** Quotes text as one word for all three shells, on one line. */
function quoted(text: string): string {
  return `'${text.replaceAll("\n", " ").replaceAll("'", "’")}'`;
}
