import type { Babel, Node, Path, SourceFile } from "./syntax.ts";

// A Babel plugin that emits decorator type metadata as tsc does, which NestJS and TypeORM depend on. jiti's metadata
// differs for enums, aliases and unions, and throws for types such as `Express.Multer.File`. So this plugin runs first,
// and removes the annotations.

interface TypeNode extends Node {
  id?: Node;
  typeAnnotation?: TypeNode | null;
  typeName?: TypeNode;
  left?: TypeNode;
  right?: TypeNode;
  types?: TypeNode[];
  trueType?: TypeNode;
  falseType?: TypeNode;
  elementType?: TypeNode;
  literal?: Node;
  operator?: string;
}

interface Member extends TypeNode {
  params?: Member[];
  parameter?: Member;
  returnType?: TypeNode;
  async?: boolean;
}

interface Import {
  importKind?: string;
  specifiers: { importKind?: string; local: Node }[];
}

/** The constructor for each kind of type or literal. All others are `Object`. */
const CONSTRUCTORS: Readonly<Record<string, RegExp>> = {
  undefined: /^TS(Void|Undefined|Null|Never)Keyword$/,
  Function: /^TS(Function|Constructor)Type$/,
  Array: /^TS(Array|Tuple)Type$/,
  Boolean: /^(TSBooleanKeyword|TSTypePredicate|BooleanLiteral)$/,
  String: /^(TSStringKeyword|TSTemplateLiteralType|StringLiteral|TemplateLiteral)$/,
  Number: /^(TSNumberKeyword|NumericLiteral|UnaryExpression)$/,
  BigInt: /^(TSBigIntKeyword|BigIntLiteral)$/,
  Symbol: /^TSSymbolKeyword$/,
};

/** Unwraps a parameter property or default value, to reach the AST node that carries the type annotation. */
const unwrap = (parameter: Member): Member => {
  const inner = parameter.parameter ?? parameter;
  return inner.type === "AssignmentPattern" ? inner.left! : inner;
};

/** @param keepsNull whether `strictNullChecks` is on, in which case `string | null` is not recorded as `String` */
export const decoratorMetadataPlugin =
  (keepsNull: boolean) =>
  ({ types, template }: Babel): object => {
    /**
     * Maps this file's type-only names to their definitions. The value is undefined for interfaces and imported types.
     */
    const typeNames = new Map<string, TypeNode | undefined>();
    let [byValue, common, className] = ["", "", ""];

    const toExpression = ({ name, left, right }: TypeNode): Node =>
      left ? types.memberExpression(toExpression(left), toExpression(right!)) : types.identifier(name);

    function serializeReference(typeName: TypeNode, aliases: readonly string[]): Node {
      const { name = "" } = typeName;
      // A class's name is not yet bound while its decorators run, so resolve a self-reference through the decorator's
      // target.
      if (name !== "" && name === className)
        return template.expression.ast`typeof $target === "function" ? $target : $target.constructor`;
      if (!typeNames.has(name)) return template.expression.ast`${byValue}(() => ${toExpression(typeName)})`;
      return serialize(aliases.includes(name) ? undefined : typeNames.get(name), [...aliases, name]);
    }

    function serialize(node: TypeNode | null | undefined, aliases: readonly string[] = []): Node {
      if (!node) return types.identifier("Object");
      if (/^TS(TypeAnnotation|ParenthesizedType)$/.test(node.type) || node.operator === "readonly")
        return serialize(node.typeAnnotation, aliases);
      if (node.type === "TSTypeReference") return serializeReference(node.typeName!, aliases);
      const parts = node.trueType
        ? [node.trueType, node.falseType!]
        : /Union|Intersection/.test(node.type) && node.types;
      if (parts) {
        const ignored = keepsNull && aliases.length === 0 ? /^TSNeverKeyword$/ : /^TS(Never|Null|Undefined)Keyword$/;
        const kept = parts.filter(({ type }) => !ignored.test(type)).map((part) => serialize(part, aliases));
        return types.callExpression(types.identifier(common), kept);
      }
      const { type } = node.literal ?? node;
      return types.identifier(Object.keys(CONSTRUCTORS).find((name) => CONSTRUCTORS[name]!.test(type)) ?? "Object");
    }

    function takeType(holder: Member): Node {
      const { typeAnnotation } = holder;
      holder.typeAnnotation = null;
      return serialize(holder.type === "RestElement" ? typeAnnotation?.typeAnnotation?.elementType : typeAnnotation);
    }

    const record = (name: string, value: Node) =>
      types.decorator(
        template.expression
          .ast`($target, $key) => void Reflect.metadata?.(${types.stringLiteral(`design:${name}`)}, ${value})($target, $key)`,
      );

    function takeParameterDecorators(parameter: Member, index: number): { expression: Node }[] {
      const holders = new Set([parameter, parameter.parameter ?? parameter, unwrap(parameter)]);
      return [...holders]
        .flatMap((holder) => holder.decorators?.splice(0) ?? [])
        .map(({ expression }) =>
          types.decorator(
            template.expression
              .ast`((decorate) => (target, key) => void decorate(target, key, ${types.numericLiteral(index)}))(${expression})`,
          ),
        );
    }

    function describeMethod(method: Member, owner: Node): void {
      const { kind, params = [], returnType } = method;
      const decorated = kind === "constructor" ? owner : method;
      const decorators = [...(decorated.decorators ?? []), ...params.flatMap(takeParameterDecorators)];
      if (decorators.length === 0) return;
      const taken = params.filter(({ name }) => name !== "this").map((parameter) => takeType(unwrap(parameter)));
      const result = returnType ? serialize(returnType) : types.identifier(method.async ? "Promise" : "undefined");
      decorators.push(record("paramtypes", types.arrayExpression(taken)));
      if (kind === "method") decorators.push(record("returntype", result));
      if (kind === "get") decorators.push(record("type", serialize(returnType)));
      if (kind === "set") decorators.push(record("type", types.cloneNode(taken[0])));
      decorated.decorators = decorators;
    }

    function describeClass({ node }: Path<TypeNode>): void {
      className = node.id?.name ?? "";
      for (const member of node.body!.body as Member[]) {
        if (member.type === "ClassMethod") describeMethod(member, node);
        else if (member.decorators?.length) member.decorators.push(record("type", takeType(member)));
      }
    }

    return {
      pre({ path }: SourceFile) {
        let hasDecorators = false;
        const classNames: string[] = [];
        path.traverse({
          Decorator() {
            hasDecorators = true;
          },
          ClassDeclaration: ({ node }: Path<TypeNode>) => void classNames.push(node.id?.name ?? ""),
          "TSTypeAliasDeclaration|TSInterfaceDeclaration": ({ node }: Path<TypeNode>) =>
            void typeNames.set(node.id!.name!, node.typeAnnotation ?? undefined),
          ImportDeclaration({ node }: Path<Import>) {
            for (const { importKind, local } of node.specifiers)
              if (importKind === "type" || node.importKind === "type") typeNames.set(local.name!, undefined);
          },
        });
        if (!hasDecorators) return;
        for (const name of classNames) typeNames.delete(name);
        byValue = path.scope.generateUid("typeByValue");
        common = path.scope.generateUid("commonType");
        path.traverse({ ClassDeclaration: describeClass });
        // There is no type checker, so emit a helper that inspects a name's runtime value to tell classes, enums and
        // pure types apart.
        path.node.body.push(
          template.statement.ast`function ${byValue}(read) {
            let value;
            try { value = read(); } catch {}
            if (typeof value === "function") return value;
            const members = Object(value) === value ? Object.keys(value).filter(isNaN).map((key) => value[key]) : [value];
            const kinds = { string: String, number: Number };
            return ${common}(...members.map((member) => kinds[typeof member])) ?? Object;
          }`,
          template.statement.ast`function ${common}(...all) { return new Set(all).size > 1 ? Object : all[0]; }`,
        );
        path.scope.crawl();
      },
    };
  };
