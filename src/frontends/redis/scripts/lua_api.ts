/** The address of a lua_State in the module's memory. */
export type LuaState = number;

/** The functions of the Lua 5.1 C API that are used here, as the WebAssembly module exports them. */
export interface Lua51 {
  readonly HEAPU8: Uint8Array;
  addFunction(run: (...args: number[]) => number | undefined, signature: string): number;
  _malloc(bytes: number): number;
  _free(at: number): void;
  _realloc(at: number, bytes: number): number;
  _lua_newstate(allocate: number, userData: number): LuaState;
  _luaL_openlibs(L: LuaState): void;
  _luaL_loadbuffer(L: LuaState, source: number, bytes: number, name: number): number;
  _luaL_where(L: LuaState, level: number): void;
  _lua_pcall(L: LuaState, args: number, results: number, handler: number): number;
  _lua_sethook(L: LuaState, hook: number, mask: number, count: number): void;
  _lua_gc(L: LuaState, action: number, data: number): number;
  _lua_resume(L: LuaState, args: number): number;
  _lua_yield(L: LuaState, results: number): number;
  _lua_error(L: LuaState): number;
  _lua_concat(L: LuaState, count: number): void;
  _lua_checkstack(L: LuaState, count: number): number;
  _lua_gettop(L: LuaState): number;
  _lua_settop(L: LuaState, index: number): void;
  _lua_type(L: LuaState, index: number): number;
  _lua_toboolean(L: LuaState, index: number): number;
  _lua_tonumber(L: LuaState, index: number): number;
  _lua_tolstring(L: LuaState, index: number, lengthAt: number): number;
  _lua_next(L: LuaState, index: number): number;
  _lua_pushnil(L: LuaState): void;
  _lua_pushboolean(L: LuaState, value: number): void;
  _lua_pushnumber(L: LuaState, value: number): void;
  _lua_pushlstring(L: LuaState, at: number, bytes: number): void;
  _lua_pushlightuserdata(L: LuaState, pointer: number): void;
  _lua_pushcclosure(L: LuaState, run: number, values: number): void;
  _lua_createtable(L: LuaState, list: number, fields: number): void;
  _lua_rawset(L: LuaState, index: number): void;
  _lua_rawseti(L: LuaState, index: number, at: number): void;
}

/** Constants from lua.h. */
export const globals = -10002;
export const firstUpvalue: number = globals - 1;
export const countMask = 8;
export const collectGarbage = 2;
export const statusYield = 1;
export const typeBoolean = 1;
export const typePointer = 2;
export const typeNumber = 3;
export const typeString = 4;
export const typeTable = 5;
