// Compares the exported declarations of two versions of a TypeScript module. The compiler's own assignability is unsuitable:
// it rejects every class with private fields, and accepts narrowed method parameters and removed optional properties.

/** A value is either produced by the library (an output) or supplied by the program (an input). */
type Direction = "output" | "input";

/** Whether the manual omits a declaration, because it or the statement that exports it is marked internal or deprecated. */
function isUndocumented(ts, node): boolean {
  if (node === undefined) return false;
  const nodes = ts.isExportSpecifier(node) ? [node, node.parent.parent] : [node];
  return nodes.flatMap((one) => ts.getJSDocTags(one))
    .some(({ tagName }) => ["internal", "deprecated"].includes(tagName.text));
}

/** Whether the manual shows a symbol, or at least one of its overloads. */
function isDocumented(ts, { declarations = [] }): boolean {
  return declarations.length === 0 || !declarations.every((node) => isUndocumented(ts, node));
}

/** Finds the changes between two types that can break a program. Recursive types are assumed compatible while in progress. */
class Comparison {
  readonly #results = new Map<string, string[]>();
  readonly #ids = new Map<object, number>();

  constructor(
    readonly ts,
    readonly program,
    readonly opaque: readonly string[],
    readonly checker = program.getTypeChecker(),
  ) {}

  /** Returns the problems, each starting with the path from the compared type to the changed member. */
  types(old, now, direction: Direction): string[] {
    if (old === now || this.#isOpaque(old) && old.symbol.name === now.symbol?.name) return [];
    for (const type of [old, now]) if (!this.#ids.has(type)) this.#ids.set(type, this.#ids.size);
    const key = `${this.#ids.get(old)} ${this.#ids.get(now)} ${direction}`;
    if (!this.#results.has(key)) {
      this.#results.set(key, []);
      this.#results.set(key, this.#compare(old, now, direction));
    }
    return this.#results.get(key)!;
  }

  #compare(old, now, direction: Direction): string[] {
    const { ts: { TypeFlags, SymbolFlags }, checker } = this;
    const changed = () => [` changed from ${this.#text(old)} to ${this.#text(now)}`];
    if (old.isUnion() || now.isUnion()) return this.#unions(old, now, direction);
    if (old.isTypeParameter() && now.isTypeParameter()) {
      const [before, after] = [old, now].map((t) => t.getConstraint() ?? checker.getUnknownType());
      return this.types(before, after, "input");
    }
    if (old.flags & now.flags & TypeFlags.Instantiable) {
      return this.#text(old) === this.#text(now) ? [] : changed();
    }
    const isObject = (type) => type.flags & (TypeFlags.Object | TypeFlags.Intersection);
    if (old.target !== undefined && old.target === now.target && old.typeArguments !== undefined) {
      const after = checker.getTypeArguments(now);
      return checker.getTypeArguments(old).flatMap((t, i) => this.types(t, after[i], direction));
    }
    if (checker.isArrayType(old) && checker.isArrayType(now)) {
      if ((direction === "output" ? now : old).symbol.name === "ReadonlyArray") return changed();
      return this.types(old.getNumberIndexType(), now.getNumberIndexType(), direction);
    }
    if (!isObject(old) || !isObject(now) || this.#isBuiltIn(old) || this.#isBuiltIn(now)) {
      const [from, to] = direction === "output" ? [now, old] : [old, now];
      return checker.isTypeAssignableTo(from, to) ? [] : changed();
    }
    // A program can only pass an instance that it has received from the current library.
    if (direction === "input" && old.symbol?.flags & SymbolFlags.Class) {
      return this.types(old, now, "output");
    }
    return [
      ...this.#properties(old, now, direction),
      ...this.#overloads(old.getCallSignatures(), now.getCallSignatures(), direction),
      ...this.#overloads(this.#usableConstructors(old), now.getConstructSignatures(), direction),
    ];
  }

  #isOpaque(type): boolean {
    return this.opaque.includes(type.symbol?.name);
  }

  /** Only the library can call a constructor that takes an opaque value. */
  #usableConstructors(type) {
    return type.getConstructSignatures().filter(({ parameters }) =>
      !parameters.some((p) => this.#isOpaque(this.checker.getTypeOfSymbol(p)))
    );
  }

  #text(type): string {
    return this.checker.typeToString(type);
  }

  #isBuiltIn({ symbol }): boolean {
    return (symbol?.flags & this.ts.SymbolFlags.Interface) !== 0 &&
      this.program.isSourceFileDefaultLibrary(symbol.declarations[0].getSourceFile());
  }

  /** An input must accept every earlier alternative. An output may only gain tagged ones, such as new error codes. */
  #unions(old, now, direction: Direction): string[] {
    const [before, after] = [old, now].map((type) => type.isUnion() ? type.types : [type]);
    const retained = (t) => closest(after.map((other) => this.types(t, other, direction)));
    if (direction === "input") return before.flatMap(retained);
    const tags = before.map((type) => this.#tagOf(type));
    const isAdded = (tag) => tag && !tags.includes(tag) && tags.some((t) => t?.flags === tag.flags);
    return [
      ...before.filter((_, i) => tags[i] !== undefined).flatMap(retained),
      ...after.filter((type) => !isAdded(this.#tagOf(type))).flatMap((t) =>
        closest(before.map((other) => this.types(other, t, direction)))
      ),
    ];
  }

  /** Returns the literal that identifies an alternative: the type itself, or its `kind`. */
  #tagOf(type) {
    const kind = type.getProperty("kind");
    const tag = kind === undefined ? type : this.checker.getTypeOfSymbol(kind);
    return tag.isLiteral() ? tag.regularType : undefined;
  }

  #publicMembers(type) {
    const { getCombinedModifierFlags, ModifierFlags } = this.ts;
    const members = type.getProperties().map((p) => [this.checker.symbolToString(p), p]);
    return new Map(
      members.filter(([name, { valueDeclaration: node }]) =>
        !/^(#|prototype$)/.test(name) &&
        !(node && getCombinedModifierFlags(node) & ModifierFlags.NonPublicAccessibilityModifier)
      ),
    );
  }

  #properties(old, now, direction: Direction): string[] {
    const [before, after] = [this.#publicMembers(old), this.#publicMembers(now)];
    const problems = [...before].flatMap(([name, member]) => {
      if (!isDocumented(this.ts, member)) return [];
      if (!after.has(name)) return [`.${name} was removed`];
      const types = [member, after.get(name)].map((p) => this.checker.getTypeOfSymbol(p));
      return within(`.${name}`, this.types(...types, direction));
    });
    const isRequired = (member) => member && !(member.flags & this.ts.SymbolFlags.Optional);
    for (const [name, member] of direction === "input" ? after : []) {
      if (isRequired(member) && !isRequired(before.get(name))) {
        problems.push(`.${name} is required`);
      }
    }
    const [values, newValues] = [old.getStringIndexType(), now.getStringIndexType()];
    if (values === undefined) return problems;
    if (newValues === undefined) return [...problems, "[string] was removed"];
    return [...problems, ...within("[string]", this.types(values, newValues, direction))];
  }

  #overloads(signatures, after, direction: Direction): string[] {
    const before = signatures.filter(({ declaration }) => !isUndocumented(this.ts, declaration));
    if (before.length > 0 && after.length === 0) return [" is not callable"];
    return before.flatMap((old) =>
      closest(after.map((now) => this.#signatures(old, now, direction)))
    );
  }

  #signatures(old, now, direction: Direction): string[] {
    const { checker } = this;
    const opposite = direction === "output" ? "input" : "output";
    const problems = old.parameters.flatMap(({ name }, i) => {
      if (i >= now.parameters.length) return [`(${name}) was removed`];
      const types = [old, now].map((signature) => signature.getTypeParameterAtPosition(i));
      return within(`(${name})`, this.types(...types, opposite));
    });
    const isRequired = (node) => node && !node.dotDotDotToken && !checker.isOptionalParameter(node);
    for (const [i, { name, valueDeclaration }] of now.parameters.entries()) {
      const isNew = isRequired(valueDeclaration) &&
        !isRequired(old.parameters[i]?.valueDeclaration);
      if (isNew && direction === "output") problems.push(`(${name}) is required`);
    }
    const result = old.getReturnType();
    // No program uses a result of type void.
    if (direction === "output" && checker.getAwaitedType(result) === checker.getVoidType()) {
      if (result.target === now.getReturnType().target) return problems;
    }
    return [...problems, ...within("()", this.types(result, now.getReturnType(), direction))];
  }
}

function within(path: string, problems: string[]): string[] {
  return problems.map((problem) => path + problem);
}

/** Returns the problems of the alternative that fits best. One of a different kind fits worse than one whose members differ. */
function closest(alternatives: string[][]): string[] {
  const distance = (problems) => problems[0]?.startsWith(" changed") ? Infinity : problems.length;
  return alternatives.reduce((best, next) => distance(next) < distance(best) ? next : best);
}

/**
 * Returns a line for each documented export of the module `oldPath` that `newPath` lacks or has changed incompatibly.
 *
 * @param opaque The names of unexported types whose members are not part of the API.
 */
export function breakingChanges(
  ts,
  program,
  oldPath: string,
  newPath: string,
  opaque: readonly string[] = [],
): string[] {
  const checker = program.getTypeChecker();
  const [before, after] = [oldPath, newPath].map((path) => {
    const module = checker.getSymbolAtLocation(program.getSourceFile(path));
    return new Map(
      checker.getExportsOfModule(module).map((symbol) => {
        const target = symbol.flags & ts.SymbolFlags.Alias
          ? checker.getAliasedSymbol(symbol)
          : symbol;
        const isValue = checker.getTypeOfSymbol(module).getProperty(symbol.name) !== undefined &&
          !symbol.declarations.some(ts.isTypeOnlyImportOrExportDeclaration);
        return [symbol.name, {
          isDocumented: isDocumented(ts, symbol) && isDocumented(ts, target),
          value: isValue && checker.getTypeOfSymbol(target),
          type: target.flags & ts.SymbolFlags.Type && checker.getDeclaredTypeOfSymbol(target),
        }];
      }),
    );
  });
  const comparison = new Comparison(ts, program, opaque);
  const problems = [...before].filter(([, old]) => old.isDocumented).flatMap(([name, old]) =>
    ["type", "value"].filter((meaning) => old[meaning]).flatMap((meaning) => {
      const now = after.get(name)?.[meaning];
      return within(name, now ? comparison.types(old[meaning], now, "output") : [" was removed"]);
    })
  );
  return [...new Set(problems)];
}
