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

setmetatable(_G, {
  __index = function(_, name)
    error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2)
  end,
  __newindex = function()
    error('Attempt to modify a readonly table', 2)
  end
})
`;
