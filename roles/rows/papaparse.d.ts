// Types of what is used from Papa Parse, which ships without any.

interface Step {
  readonly data: string[];
  readonly errors: readonly { readonly code: string }[];
  /** `cursor` is the offset at which the next record starts. */
  readonly meta: { readonly cursor: number };
}

interface Config {
  readonly delimiter: string;
  /** Detected if absent. */
  readonly newline?: string;
  /** Quotes have no meaning. */
  readonly fastMode?: boolean | undefined;
  /** The number of records to parse. */
  readonly preview?: number;
  readonly step?: (step: Step) => void;
}

declare const Papa: {
  parse(text: string, config: Config): { readonly meta: { readonly linebreak: string } };
};
export default Papa;
