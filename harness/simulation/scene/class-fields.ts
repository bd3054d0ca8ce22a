import type { Babel, Node, Path } from "./syntax.ts";

// A Babel plugin that gives class fields the same semantics as tsc does. jiti compiles TypeScript with Babel, whose
// legacy decorator transform replaces each decorated field's initializer with a call that throws.

const isField = (node: Node): boolean => /^Class(Private)?Property$/.test(node.type) && !node.static;

/** @param assigns whether fields are assigned in the constructor, as when `useDefineForClassFields` is off */
export const classFieldsPlugin =
  (assigns: boolean) =>
  ({ types, template }: Babel): object => {
    const decoratorHolders = new Set<Node>();

    /** Splits a decorated field into one that only holds the decorators, and a plain one. */
    const split = (member: Node): Node[] => {
      if (!isField(member) || !member.decorators?.length) return [member];
      const plain = { ...member, key: types.cloneNode(member.key), decorators: null };
      // Like tsc, pass no property descriptor to a field decorator. NestJS relies on that to distinguish fields from
      // parameters.
      for (const decorator of member.decorators)
        decorator.expression = template.expression
          .ast`((decorate) => (target, key, found) => decorate(target, key, "initializer" in found ? void 0 : found))(${decorator.expression})`;
      decoratorHolders.add(Object.assign(member, { value: null, declare: false, definite: false }));
      return [member, plain];
    };

    /** Moves field initializers into a method that runs after `super()` and after parameter properties are assigned. */
    const assignInConstructor = (members: Node[], name: string): Node[] => {
      const fields = members.filter((member) => isField(member) && !decoratorHolders.has(member));
      const assignments = fields.flatMap((field) => {
        const { key, value, computed } = field;
        field.value = null;
        const isComputed = computed || key!.type.endsWith("Literal");
        const target = types.memberExpression(types.thisExpression(), types.cloneNode(key), isComputed);
        return value ? [template.statement.ast`${target} = ${value};`] : [];
      });
      const rest = members.filter((member) => !fields.includes(member) || member.type === "ClassPrivateProperty");
      if (assignments.length === 0) return rest;
      const own = (suffix = "") => types.privateName(types.identifier(name + suffix));
      const method = types.classPrivateMethod("method", own(), [], types.blockStatement(assignments));
      const callee = types.memberExpression(types.thisExpression(), own());
      const statements = members.find(({ kind, body }) => kind === "constructor" && body)?.body?.body;
      if (!statements)
        return [...rest, method, types.classPrivateProperty(own("Done"), template.expression.ast`${callee}()`)];
      const afterSuper = statements.findIndex(({ expression }) => expression?.callee?.type === "Super") + 1;
      statements.splice(afterSuper, 0, template.statement.ast`${callee}();`);
      return [...rest, method];
    };

    const prepare = ({ node, scope }: Path<{ body: Node[] }>) => {
      node.body = node.body.flatMap(split);
      if (assigns) node.body = assignInConstructor(node.body, scope.generateUid("fields"));
    };
    const dropHolder = (path: Path) => void (decoratorHolders.has(path.node) && path.remove());
    return {
      visitor: {
        Program: {
          enter: (path: Path) => path.traverse({ ClassBody: prepare }),
          exit: (path: Path) => path.traverse({ ClassProperty: dropHolder }),
        },
      },
    };
  };
