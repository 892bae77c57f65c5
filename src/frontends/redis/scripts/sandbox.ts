/**
 * Lua code that sets up the environment of every script. It removes all access to the host and reproduces the
 * behavior of Redis: reading an unknown global or creating a new one is an error, and pcall returns a
 * command's error as text.
 */
export const sandbox = `
os = { clock = os.clock }
io, debug, package, require, module, dofile, loadfile, print, newproxy = nil
string.dump = nil

local compile, protected, first_byte = loadstring, pcall, string.byte
function loadstring(text, name)
  if first_byte(text) == 27 then return nil, 'compiled code is not allowed' end
  return compile(text, name)
end
function load(next_part, name)
  local parts = {}
  for part in next_part do
    if part == '' then break end
    parts[#parts + 1] = part
  end
  return loadstring(table.concat(parts), name)
end

local function as_text(ok, problem, ...)
  if not ok and type(problem) == 'table' and problem.err then return ok, problem.err end
  return ok, problem, ...
end
function pcall(...)
  return as_text(protected(...))
end

-- The state of the generator is part of the memory image, so every script would draw the same numbers.
local new_seed, random, randomseed, is_seeded = entropy.new_seed, math.random, math.randomseed, false
entropy = nil
function math.randomseed(...)
  is_seeded = true
  return randomseed(...)
end
function math.random(...)
  if not is_seeded then
    is_seeded = true
    randomseed(new_seed())
  end
  return random(...)
end

setmetatable(_G, {
  __index = function(_, name)
    error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2)
  end,
  __newindex = function()
    error('Attempt to modify a readonly table', 2)
  end
})
`;

/**
 * Further restrictions for a script on the main thread (inline_scripts.ts). They precede the sandbox.
 *
 * The time limit is checked only between instructions, so no built-in function may run for long. A call that
 * might run for long moves the script to a worker thread. So does a caught error, because its text or cause
 * may differ on the main thread.
 */
export const inlineSandbox = `
local to_thread = inline.to_thread
inline = nil
local type, select, gsub, rep, insert, remove = type, select, string.gsub, string.rep, table.insert, table.remove
local steps_max, items_max = 1e6, 1e5

for _, library in ipairs({ coroutine, os, struct }) do
  for name in pairs(library) do library[name] = to_thread end
end
for name in string.gmatch('loadstring getfenv setfenv collectgarbage gcinfo', '%S+') do _G[name] = to_thread end
table.sort, table.foreach, table.foreachi, table.setn = to_thread, to_thread, to_thread, to_thread
cjson.encode_sparse_array = to_thread

local function unless_failed(ok, ...)
  if not ok then to_thread() end
  return ok, ...
end
for _, name in ipairs({ 'pcall', 'xpcall' }) do
  local protected = _G[name]
  _G[name] = function(...) return unless_failed(protected(...)) end
end

-- Each repetition, balanced match and back reference multiplies the worst case by the length of the subject.
for _, name in ipairs({ 'find', 'match', 'gmatch', 'gfind', 'gsub' }) do
  local search = string[name]
  string[name] = search and function(subject, pattern, ...)
    if type(subject) ~= 'string' or type(pattern) ~= 'string' or #pattern > 256 then to_thread() end
    local loops = select(2, gsub(pattern, '[*+?-]', '')) + select(2, gsub(pattern, '%%[b%d]', ''))
    if (#subject + 2) ^ (loops + 1) * (#pattern + 1) > steps_max then to_thread() end
    return search(subject, pattern, ...)
  end
end

function string.rep(text, count)
  if type(count) ~= 'number' or not (count >= 0 and count <= items_max) then to_thread() end
  return rep(text, count)
end
function table.insert(list, ...)
  local at = ...
  if select('#', ...) > 1 and not (type(at) == 'number' and at >= 1 and at <= items_max and #list <= items_max) then
    to_thread()
  end
  return insert(list, ...)
end
function table.remove(list, ...)
  if #list > items_max then to_thread() end
  return remove(list, ...)
end
`;
