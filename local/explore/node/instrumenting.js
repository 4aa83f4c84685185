// Marks the calls in test code as jest or vitest compiles it. The application's code and functions stay as they are.
//
// `shop.add(1)` becomes `$trizone(shop).add(1)`, and `add(1)` becomes `$trizone(add,"add")(1)`. Lines do not move.

const vm = require("node:vm");

const MARK = "$trizone";
// The global under which test code finds the function that its marks call
const HOOK = "trizone-test/call";
const DEFINITION = `
;function ${MARK}(value, name) {
  const hook = globalThis[Symbol.for("${HOOK}")];
  return hook ? hook(value, name) : value;
}`;
// Calls of these depend on their caller's scope or frame.
const UNMARKED =
  /^(expect|assert|jest|vi|vitest|eval|require|import|__vite_ssr_(dynamic_import|import|import_meta)__)$/;
// The wrappers of jest and vitest and bare modules all pass with these.
const SYNTAX = {
  ecmaVersion: "latest",
  preserveParens: true,
  allowAwaitOutsideFunction: true,
  allowImportExportEverywhere: true,
  allowReturnOutsideFunction: true,
};

// Returns the parts of an expression such as `a.b(c).d` from right to left, without arguments.
function linksOf(node) {
  const next = node.callee ?? node.object ?? node.expression ?? node.expressions?.at(-1);
  return next ? [node, ...linksOf(next)] : [node];
}

// Returns the expression of a call that is to be marked and the mark's further arguments, or nothing.
function markOf(call) {
  const { callee } = call;
  const links = linksOf(call);
  const names = links.map((link) => link.property?.name ?? link.name).filter(Boolean);
  if (links.some((link) => link.optional)) return;
  // The hook only takes note of a new mock.
  if (/^(fn|spyOn),(jest|vi|vitest)\b/.test(names.join()) && callee.property) return [call, ",false"];
  if (names.some((name) => UNMARKED.test(name))) return;
  if (callee.type === "MemberExpression") {
    return callee.object.type === "Super" || callee.property.type === "PrivateIdentifier"
      ? undefined
      : [callee.object, ""];
  }
  // Compilers turn the call of an import into `(0, module.name)()`.
  const hasNoReceiver = /^(Identifier|CallExpression|SequenceExpression)$/.test((callee.expression ?? callee).type);
  return hasNoReceiver && names.length ? [callee, `,"${names[0]}"`] : undefined;
}

// Throws a SyntaxError if the code cannot be parsed.
function instrument(code) {
  const insertions = [];
  const visit = (node) => {
    const [marked, more] = (node.type === "CallExpression" && markOf(node)) || [];
    if (marked) insertions.push([marked.start, ` ${MARK}(`]);
    for (const child of Object.values(node).flat()) if (child?.type) visit(child);
    if (marked) insertions.push([marked.end, `${more})`]);
  };
  visit(require("./acorn.min.js").parse(code, SYNTAX));
  insertions.sort(([one], [other]) => one - other);
  const parts = insertions.map(([at, text], index) => code.slice(insertions[index - 1]?.[0], at) + text);
  return parts.join("") + code.slice(insertions.at(-1)?.[0]) + DEFINITION;
}

// From now on, `change` gets the code and the file name of whatever is compiled with node:vm, and returns the code.
function interceptCompilers(change) {
  const changed = (args) => args.with(0, change(args[0], args.at(-1)?.filename ?? args.at(-1)?.identifier));
  for (const name of ["compileFunction", "runInContext", "runInThisContext", "Script", "SourceTextModule"]) {
    vm[name] &&= new Proxy(vm[name], {
      apply: (target, receiver, args) => Reflect.apply(target, receiver, changed(args)),
      construct: (target, args, type) => Reflect.construct(target, changed(args), type),
    });
  }
}

module.exports = { HOOK, instrument, interceptCompilers, MARK };
