import { MAX_INSTRUCTIONS } from "./lua-engine.ts";

/**
 * Lua setup code that adds Redis's scripting API to the interpreter, and caches compiled scripts. JavaScript calls its
 * functions through `getmetatable("").model`, so that scripts see no extra global. Each function returns a string, a
 * number, nil, or a list that starts with a RESP type character. The character `!` marks an error that aborted the
 * script.
 */
export const PRELUDE = `
local send, report, setresp, sha1hex = redis.pcall, redis.log, redis.setresp, redis.sha1hex
local pcall, xpcall, error, type, select, unpack, rawget, next = pcall, xpcall, error, type, select, unpack, rawget, next
local format, gsub, match = string.format, string.gsub, string.match
local slots, protocol, registered = {}, 2, nil

local function gap(what) report(0, what) end
local function raise(message) error({err = "ERR " .. message}) end

-- Errors

local function position()
  for level = 3, 30 do
    local place = match(select(2, pcall(error, "", level)), "^user_%a+:%d+")
    if place then return place end
  end
  return ""
end

local function readable(message, place)
  if match(message, "killed by fuel limit") then gap("a script of more than ${MAX_INSTRUCTIONS / 1e6} million instructions") end
  if match(message, "global%-read:os$") then gap("the library os in a script") end
  message = gsub(message, "^model:%d+", place)
  return (gsub(message, "__RLUA_E__:global%-read:(.*)", "Script attempted to access nonexistent global variable '%1'"))
end

local function describe(thrown)
  local place = position()
  if type(thrown) ~= "table" then return {"!", "ERR " .. readable(tostring(thrown), place), place} end
  return {"!", type(rawget(thrown, "err")) == "string" and thrown.err or "ERR unknown error", place}
end

local function caught(ok, first, ...)
  if ok then return ok, first, ... end
  if type(first) == "string" then return ok, readable(first, position()) end
  return ok, type(first) == "table" and type(rawget(first, "err")) == "string" and first.err or first
end
_G.pcall = function(...) return caught(pcall(...)) end

-- The table redis

local function withNils(value)
  if type(value) ~= "table" then return value or nil end
  for key, item in next, value do value[key] = withNils(item) end
  return value
end

-- The interpreter would send numbers with 14 digits. Redis sends 17.
local function try(...)
  local words, count, changed = {...}, select("#", ...), false
  for place = 1, count do
    local word = words[place]
    if type(word) ~= "string" then
      if type(word) ~= "number" then return {err = "ERR Lua redis lib command arguments must be strings or integers"} end
      if word % 1 ~= 0 or word >= 1e14 or word <= -1e14 then words[place], changed = format("%.17g", word), true end
    end
  end
  local reply
  if changed then reply = send(unpack(words, 1, count)) else reply = send(...) end
  if protocol == 3 then return withNils(reply) end
  return reply
end

redis.pcall = try
function redis.call(...)
  local reply = try(...)
  if type(reply) == "table" and reply.err then error(reply) end
  return reply
end
function redis.setresp(version)
  if tonumber(version) ~= 2 and tonumber(version) ~= 3 then raise("RESP version must be 2 or 3.") end
  protocol = tonumber(version)
  setresp(protocol)
end
function redis.error_reply(text)
  if type(text) ~= "string" then return {err = "ERR wrong number or type of arguments"} end
  text = gsub(text, "^%-", "")
  return {err = match(text, " ") and text or "ERR " .. text}
end
function redis.status_reply(text)
  return type(text) == "string" and {ok = text} or {err = "ERR wrong number or type of arguments"}
end
function redis.sha1hex(...)
  if select("#", ...) ~= 1 then raise("wrong number of arguments") end
  return sha1hex(...)
end
function redis.log(level, text)
  if text == nil then raise("redis.log() requires two arguments or more.") end
  if not tonumber(level) then raise("First argument must be a number") end
  if tonumber(level) < 0 or tonumber(level) > 3 then raise("Invalid debug level.") end
end
function redis.set_repl(targets)
  if targets ~= 2 and targets ~= 3 then gap("redis.set_repl without the replicas") end
end
function redis.replicate_commands() return true end
function redis.acl_check_cmd() return true end
function redis.breakpoint() return false end
function redis.debug() end
redis.REPL_NONE, redis.REPL_AOF, redis.REPL_SLAVE, redis.REPL_REPLICA, redis.REPL_ALL = 0, 1, 2, 2, 3
redis.REDIS_VERSION, redis.REDIS_VERSION_NUM = "7.0.15", 0x07000f
-- Valkey's name for it
server = redis

-- In WebAssembly, the integers of C have 32 bits. A time in ms has more.

function string.format(text, ...)
  local values, place = {...}, 0
  local changed = gsub(text, "%%([-+ #0]*%d*)(%.?%d*)(.)", function(flags, _, kind)
    if kind == "%" then return end
    place = place + 1
    local value = tonumber(values[place])
    if not value or math.abs(value) < 2^31 then return end
    if kind == "d" or kind == "i" or kind == "u" then
      values[place] = value - math.fmod(value, 1)
      return "%" .. flags .. ".0f"
    end
    if kind == "x" or kind == "X" then
      local high = value < 2^32 and "" or format("%" .. kind, math.floor(value / 2^32))
      values[place] = high .. format(high == "" and "%" .. kind or "%08" .. kind, value % 2^32)
      return "%" .. flags .. "s"
    end
  end)
  return (format(changed, unpack(values, 1, select("#", ...))))
end

for _, name in ipairs({"pack", "unpack", "size"}) do
  local native = struct[name]
  struct[name] = function(layout, ...)
    if match(layout, "[lLT]") or match(layout, "[iI][5-9]") then gap("integers of more than 32 bits in struct." .. name) end
    return native(layout, ...)
  end
end

-- Results

local function field(value, name, kind)
  local item = rawget(value, name)
  return type(item) == kind and item
end

local function plain(value, depth)
  local kind = type(value)
  if kind == "string" then return value end
  -- A number that is too great becomes the lowest integer, as in Redis on x86.
  if kind == "number" then return value < 2^63 and value or -2^63 end
  if kind == "boolean" then return protocol == 3 and {"#", value and 1 or 0} or value and 1 end
  if kind ~= "table" then return false end
  if depth > 100 then return {"-", "ERR reached lua stack limit"} end
  if field(value, "err", "string") then return {"-", value.err} end
  if field(value, "ok", "string") then return {"+", value.ok} end
  if field(value, "double", "number") then return {",", format("%.17g", value.double)} end
  if field(value, "big_number", "string") then return {"(", value.big_number} end
  if field(value, "verbatim_string", "table") then return {"=", tostring(value.verbatim_string.string)} end
  local map, set = field(value, "map", "table"), field(value, "set", "table")
  local list = {map and "%" or set and "~" or "*"}
  for key, item in next, map or set or {} do
    list[#list + 1] = plain(key, depth + 1)
    if map then list[#list + 1] = plain(item, depth + 1) end
  end
  while list[1] == "*" and rawget(value, #list) ~= nil do list[#list + 1] = plain(rawget(value, #list), depth + 1) end
  return list
end

local function result(run)
  protocol = 2
  local ok, value = xpcall(run, describe)
  if ok then return plain(value, 0) end
  return type(value) == "table" and value or {"!", "ERR " .. tostring(value), ""}
end

-- Functions

local KINDS = {function_name = "string", callback = "function", description = "string", flags = "table"}

local function register(...)
  local count, given, callback = select("#", ...), ...
  local name = "redis.register_function"
  if not registered then raise(name .. " can only be called on FUNCTION LOAD command") end
  if count < 1 or count > 2 then raise("wrong number of arguments to " .. name) end
  if count == 2 then
    if type(given) ~= "string" then raise("first argument to " .. name .. " must be a string") end
    if type(callback) ~= "function" then raise("second argument to " .. name .. " must be a function") end
    given = {function_name = given, callback = callback}
  end
  if type(given) ~= "table" then
    raise("calling " .. name .. " with a single argument is only applicable to Lua table (representing named arguments).")
  end
  for key, value in next, given do
    if not KINDS[key] then raise("unknown argument given to " .. name) end
    if type(value) ~= KINDS[key] then
      if key == "flags" then raise("flags argument to " .. name .. " must be a table representing function flags") end
      raise(key .. " argument given to " .. name .. " must be a " .. KINDS[key])
    end
  end
  if not given.function_name then raise(name .. " must get a function name argument") end
  if not given.callback then raise(name .. " must get a callback argument") end
  registered[#registered + 1] = given
end

-- While a library loads, it can only register functions and write to the log.
local forLibraries = setmetatable({}, {
  __newindex = function() error("Attempt to modify a readonly table", 2) end,
  __index = function(_, name)
    if not registered then return redis[name] end
    if name == "register_function" then return register end
    if name == "log" or match(name, "^LOG_") or match(name, "^REDIS_") then return redis[name] end
    error("Script attempted to access nonexistent global variable '" .. name .. "'", 2)
  end,
})

local model = {}
getmetatable("").model = model

function model.compile(slot)
  local script, message = loadstring(ARGV[1], "@user_script")
  slots[slot] = script
  return message
end

function model.run(slot) return result(slots[slot]) end

function model.load(slot)
  local body, message = loadstring("local redis, KEYS, ARGV = ... local server = redis " .. ARGV[1], "@user_function")
  if not body then return message end
  registered = {}
  slots[slot] = registered
  local functions = result(function()
    body(forLibraries)
    local list = {}
    for place, one in ipairs(registered) do list[place] = {one.function_name, one.description or false, one.flags or {}} end
    return list
  end)
  registered = nil
  return functions
end

function model.call(slot, place)
  return result(function() return slots[slot][place].callback(KEYS, ARGV) end)
end
`;
