// Node's own modules. No other file may require one, because `require` throws in an ES module that
// esbuild has bundled. `process.getBuiltinModule` works there.
"use strict";

module.exports = {
  asyncHooks: process.getBuiltinModule("node:async_hooks"),
  childProcess: process.getBuiltinModule("node:child_process"),
  crypto: process.getBuiltinModule("node:crypto"),
  fs: process.getBuiltinModule("node:fs"),
  http: process.getBuiltinModule("node:http"),
  https: process.getBuiltinModule("node:https"),
  modules: process.getBuiltinModule("node:module"),
  os: process.getBuiltinModule("node:os"),
  path: process.getBuiltinModule("node:path"),
  timers: process.getBuiltinModule("node:timers"),
  tls: process.getBuiltinModule("node:tls"),
  types: process.getBuiltinModule("node:util/types"),
};
