import { bitLibrary } from './bit_library.js';
import { jsonLibrary } from './json_library.js';
import type { JsonState } from './json_settings.js';
import type { LuaLibraries } from './lua_machine.js';
import { messagePackLibrary } from './message_pack_library.js';
import { structLibrary } from './struct_library.js';

/** Returns the libraries of a script besides those of Lua. `server` is Valkey's name for `redis`. */
export function scriptLibraries(redis: LuaLibraries[string], json: JsonState): LuaLibraries {
  return {
    redis,
    server: redis,
    cjson: jsonLibrary(json),
    cmsgpack: messagePackLibrary,
    bit: bitLibrary,
    struct: structLibrary,
  };
}
