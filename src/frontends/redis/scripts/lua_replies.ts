import { int64Within } from '../commands/numbers.js';
import { Double, Members, noArray, Pairs, RedisError, type Reply, Shaped, Status } from '../protocol/reply.js';
import { getField, isTable, toLuaList, type LuaTable, type LuaValue, toLuaRecord } from './lua_value.js';

/** Converts a reply to a Lua value. In RESP2 null becomes false, because a table cannot hold nil. */
export function replyToLua(reply: Reply, protocol: 2 | 3): LuaValue {
  const of = (one: Reply): LuaValue => replyToLua(one, protocol);
  if (reply === null || reply === noArray) return protocol === 3 ? undefined : false;
  if (typeof reply === 'number') return reply;
  if (typeof reply === 'bigint') return Number(reply);
  if (typeof reply === 'boolean') return protocol === 3 ? reply : Number(reply);
  if (typeof reply === 'string') return Buffer.from(reply).toString('latin1');
  if (Buffer.isBuffer(reply)) return reply.toString('latin1');
  if (reply instanceof RedisError) return toLuaRecord({ err: reply.message });
  if (!(reply instanceof Shaped)) return toLuaList(reply.map(of));
  if (reply instanceof Status) return toLuaRecord({ ok: reply.content });
  if (protocol === 2) return of(reply.plain);
  if (reply instanceof Double) return toLuaRecord({ double: reply.content });
  if (reply instanceof Members) {
    return toLuaRecord({ set: { list: [], fields: reply.content.map((member) => [of(member), true]) } });
  }
  if (reply instanceof Pairs) {
    return toLuaRecord({ map: { list: [], fields: reply.content.map(([key, value]) => [of(key), of(value)]) } });
  }
  return of(reply.content);
}

/** Converts a Lua value to a reply. Numbers are truncated to integers, and lists end at the first nil. */
export function luaToReply(value: LuaValue, protocol: 2 | 3): Reply {
  if (value === undefined || value === null) return null;
  if (typeof value === 'number') return integerReply(value);
  if (typeof value === 'string') return Buffer.from(value, 'latin1');
  if (typeof value === 'boolean') return protocol === 3 ? value : value ? 1 : null;
  return tableReply(value, protocol);
}

/** Truncates a number and clamps it to the 64 bits of a Redis integer. */
function integerReply(value: number): Reply {
  if (Number.isSafeInteger(Math.trunc(value))) return Math.trunc(value);
  return Number.isFinite(value) ? int64Within(BigInt(Math.trunc(value))) : 0;
}

function tableReply(table: LuaTable, protocol: 2 | 3): Reply {
  const of = (value: LuaValue): Reply => luaToReply(value, protocol);
  const [error, status, double] = ['err', 'ok', 'double'].map((name) => getField(table, name));
  if (typeof error === 'string') return new RedisError(error);
  if (typeof status === 'string') return new Status(status.replace(/[\r\n]/g, ' '));
  if (typeof double === 'number') return new Double(double);
  const [map, set] = [getField(table, 'map'), getField(table, 'set')];
  if (map !== undefined && isTable(map))
    return new Pairs(tableEntries(map).map(([key, value]) => [of(key), of(value)]));
  if (set !== undefined && isTable(set)) return new Members(tableEntries(set).map(([member]) => of(member)));
  return table.list.map(of);
}

function tableEntries({ list, fields }: LuaTable): (readonly [LuaValue, LuaValue])[] {
  return [...list.map((value, at) => [at + 1, value] as const), ...fields];
}
