// Prints the public API of the TypeScript package in the folder of the first argument, for
// typescript.rs: a subject, a tab and a fact.
//
// A new export, a new member of a class, and a new optional field or parameter only add facts. Any
// other change removes one. That includes a new case of a union, which breaks an exhaustive
// `switch`, and a new required member of an interface, which breaks its implementations.
//
// A function may promise an interface that extends the released one. A method may not, because that
// breaks subclasses and mocks.
"use strict";

const { resolve } = require("node:path");
const ts = require("typescript/ast");
const { API, ModuleKind, SymbolFlags } = require("typescript/sync");

/** @import { Symbol as TypeScriptSymbol, Type } from "typescript/sync" */

const MODULES = { billingd: "index.d.ts", "billingd/testing": "testing.d.ts" };

const folder = process.argv[2] ?? ".";
const files = Object.values(MODULES).map((file) => resolve(folder, file));
// The compiler runs in a child process, which ends with this script.
using api = new API();
const program = api.createProgram(files, { noLib: true, types: [], module: ModuleKind.NodeNext });
const { checker } = program.getProject();

/**
 * @param {string} subject
 * @param {string} fact
 */
function print(subject, fact) {
  console.log(`${subject}\t${fact}`);
}

/**
 * Returns the code of a node on one line.
 * @param {ts.Node} node
 */
function textOf(node) {
  return node.getText().replace(/\s+/g, " ");
}

/**
 * Fetches the declarations of a symbol from the compiler's process.
 * @param {TypeScriptSymbol} symbol
 */
function declarationsOf(symbol) {
  return symbol.declarations.map((handle) => {
    const declaration = handle.resolve();
    if (!declaration) throw new Error(`a declaration of ${symbol.name} is missing`);
    return declaration;
  });
}

/**
 * Prints the members of the objects and functions in a type, and returns the type without them.
 * @param {string} subject
 * @param {ts.TypeNode | undefined} type
 * @returns {string}
 */
function outline(subject, type) {
  if (type === undefined) return "nothing";
  if (ts.isParenthesizedTypeNode(type)) return `(${outline(subject, type.type)})`;
  if (ts.isUnionTypeNode(type) || ts.isIntersectionTypeNode(type)) {
    const parts = type.types.map((part) => outline(subject, part));
    return parts.sort().join(ts.isUnionTypeNode(type) ? " | " : " & ");
  }
  if (ts.isFunctionTypeNode(type)) {
    printSignature(subject, type);
    return "function";
  }
  if (ts.isTypeLiteralNode(type)) {
    printInterface(subject, checker.getTypeFromTypeNode(type));
    return "object";
  }
  return textOf(type);
}

/**
 * @param {string} subject
 * @param {ts.SignatureDeclaration} signature
 */
function printSignature(subject, signature) {
  let required = 0;
  for (const [position, parameter] of signature.parameters.entries()) {
    const name = `parameter ${position}`;
    const rest = parameter.dotDotDotToken ? "..." : "";
    print(subject, `${name}: ${rest}${outline(`${subject} ${name}`, parameter.type)}`);
    if (!rest && !parameter.questionToken) required += 1;
  }
  print(subject, `requires ${required} arguments`);
  print(subject, `type parameters <${signature.typeParameters?.map(textOf) ?? ""}>`);
  print(subject, `returns ${outline(`${subject} result`, signature.type)}`);
}

/**
 * Prints the interfaces that the promised result of a function extends.
 * @param {string} subject
 * @param {ts.FunctionDeclaration} declaration
 */
function printPromisedBases(subject, { type }) {
  if (!type || !ts.isTypeReferenceNode(type) || textOf(type.typeName) !== "Promise") return;
  for (const promised of type.typeArguments ?? []) {
    for (const base of checker.getTypeFromTypeNode(promised).getBaseTypes() ?? []) {
      print(subject, `returns Promise<${checker.typeToString(base)}>`);
    }
  }
}

/**
 * Prints the members of a type, with those that it inherits.
 * @param {string} subject
 * @param {Type} type
 */
function printMembers(subject, type) {
  for (const member of checker.getPropertiesOfType(type)) {
    const name = `${subject}.${member.name}`;
    for (const declaration of declarationsOf(member)) {
      const flags = ts.getCombinedModifierFlags(declaration);
      if (flags & ts.ModifierFlags.NonPublicAccessibilityModifier) continue;
      if (ts.isSignatureDeclaration(declaration)) {
        printSignature(name, declaration);
      } else if (
        ts.isPropertySignatureDeclaration(declaration) ||
        ts.isPropertyDeclaration(declaration)
      ) {
        print(name, `is ${outline(name, declaration.type)}`);
        if (!(flags & ts.ModifierFlags.Readonly)) print(name, "writable");
      }
      print(name, member.flags & SymbolFlags.Optional ? "optional" : "always present");
    }
  }
}

/**
 * @param {string} subject
 * @param {Type} type
 */
function printInterface(subject, type) {
  printMembers(subject, type);
  const required = checker
    .getPropertiesOfType(type)
    .filter((member) => !(member.flags & SymbolFlags.Optional))
    .map((member) => member.name);
  print(subject, `requires the members (${required.sort().join(", ")})`);
}

/**
 * @param {TypeScriptSymbol} symbol
 * @param {ts.ClassDeclaration} declaration
 */
function printClass(symbol, declaration) {
  const { name } = symbol;
  const isAbstract = ts.getCombinedModifierFlags(declaration) & ts.ModifierFlags.Abstract;
  print(name, isAbstract ? "abstract class" : "class");
  for (const clause of declaration.heritageClauses ?? []) print(name, textOf(clause));
  const constructors = declaration.members.filter(ts.isConstructorDeclaration);
  if (constructors.length === 0) print(name, "inherits its constructor");
  for (const signature of constructors) {
    const flags = ts.getCombinedModifierFlags(signature);
    if (flags & ts.ModifierFlags.NonPublicAccessibilityModifier) continue;
    printSignature(`new ${name}`, signature);
  }
  printMembers(name, checker.getDeclaredTypeOfSymbol(symbol));
  printMembers(`static ${name}`, checker.getTypeOfSymbol(symbol));
}

/** @param {TypeScriptSymbol} symbol */
function printExport(symbol) {
  const { name } = symbol;
  for (const declaration of declarationsOf(symbol)) {
    if (ts.isFunctionDeclaration(declaration)) {
      printSignature(`${name}()`, declaration);
      printPromisedBases(`${name}()`, declaration);
    } else if (ts.isInterfaceDeclaration(declaration)) {
      printInterface(name, checker.getDeclaredTypeOfSymbol(symbol));
    } else if (ts.isClassDeclaration(declaration)) {
      printClass(symbol, declaration);
    } else if (ts.isTypeAliasDeclaration(declaration) || ts.isVariableDeclaration(declaration)) {
      print(name, `is ${outline(name, declaration.type)}`);
    } else {
      print(name, textOf(declaration));
    }
  }
}

for (const [name, file] of Object.entries(MODULES)) {
  const source = program.getSourceFile(resolve(folder, file));
  const declared = source && checker.getSymbolAtLocation(source);
  if (!declared) throw new Error(`${folder} has no module ${file}`);
  for (const symbol of checker.getExportsOfModule(declared)) {
    print(name, `exports ${symbol.name}`);
    printExport(symbol);
  }
}
