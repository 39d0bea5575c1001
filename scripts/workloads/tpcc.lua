-- The five transactions of TPC-C (clauses 2.4 to 2.8) as a sysbench script, with prepared statements
-- in READ COMMITTED. Derived from TPC-C, and not compliant: there are no terminals, keying times or
-- think times, and Delivery runs at once instead of from a queue.

sysbench.cmdline.options = {warehouses = {"Number of warehouses", 1}}

local ffi = require("ffi")
ffi.cdef [[
struct tpcc_timespec { long seconds; long nanoseconds; };
int clock_gettime(int clock, struct tpcc_timespec *time);
]]

local ITEMS, DISTRICTS, CUSTOMERS = 100000, 10, 3000
local SYLLABLES = {[0] = "BAR", "OUGHT", "ABLE", "PRI", "PRES", "ESE", "ANTI", "CALLY", "ATION", "EING"}
-- The constants of NURand, by its first argument. Clause 2.1.6.1 relates 223 to the one in tpcc_data.py.
local NURAND_CONSTANTS = {[255] = 223, [1023] = 259, [8191] = 7911}
local CLOCK_MONOTONIC = 1

local uniform = sysbench.rand.uniform
local connection, home, own_district
local statements, totals = {}, {}

-- Statements

local function prepare(sql, values)
    local statement = {handle = connection:prepare(sql), parameters = {}}
    for i, value in ipairs(values) do
        local is_number = type(value) == "number"
        statement.parameters[i] = is_number and statement.handle:bind_create(sysbench.sql.type.INT)
            or statement.handle:bind_create(sysbench.sql.type.VARCHAR, 100)
    end
    if #values > 0 then statement.handle:bind_param(unpack(statement.parameters)) end
    return statement
end

-- Prepares the statement on first use. Parameters are integers or strings.
local function execute(sql, ...)
    local values = {...}
    statements[sql] = statements[sql] or prepare(sql, values)
    for i, value in ipairs(values) do statements[sql].parameters[i]:set(value) end
    return statements[sql].handle:execute()
end

local function all_rows(sql, ...)
    local result, rows = execute(sql, ...), {}
    for i = 1, result and result.nrows or 0 do rows[i] = result:fetch_row() end
    return rows
end

local function one_row(sql, ...)
    local rows = all_rows(sql, ...)
    if #rows ~= 1 then error(#rows .. " rows instead of one from " .. sql) end
    return unpack(rows[1])
end

-- sysbench asks for the results of prepared statements in binary format. This decodes a positive int4.
-- A numeric that the client needs is cast to text instead.
local function integer(bytes)
    local a, b, c, d = bytes:byte(1, 4)
    return ((a * 256 + b) * 256 + c) * 256 + d
end

-- Inputs

local function nurand(a, low, high)
    return (bit.bor(uniform(0, a), uniform(low, high)) + NURAND_CONSTANTS[a]) % (high - low + 1) + low
end

local function chance(percent) return uniform(1, 100) <= percent end

local function other_warehouse()
    local count = sysbench.opt.warehouses
    return count == 1 and home or (home + uniform(0, count - 2)) % count + 1
end

-- By last name in 60 % of cases: the middle one of the customers with that name.
local function choose_customer(warehouse, district)
    if chance(40) then return nurand(1023, 1, CUSTOMERS) end
    local n = nurand(255, 0, 999)
    local name = SYLLABLES[math.floor(n / 100)] .. SYLLABLES[math.floor(n / 10) % 10] .. SYLLABLES[n % 10]
    local rows = all_rows("SELECT c_id FROM customer WHERE c_w_id = ? AND c_d_id = ? AND c_last = ? ORDER BY c_first",
        warehouse, district, name)
    return integer(rows[math.ceil(#rows / 2)][1])
end

-- Sorted, so that orders lock stock in the same order. One order in a hundred ends with an unknown item.
local function choose_lines()
    local lines, all_local = {}, 1
    for i = 1, uniform(5, 15) do
        local supplier = chance(1) and other_warehouse() or home
        if supplier ~= home then all_local = 0 end
        lines[i] = {item = nurand(8191, 1, ITEMS), supplier = supplier, quantity = uniform(1, 10)}
    end
    table.sort(lines, function(a, b) return a.item < b.item or (a.item == b.item and a.supplier < b.supplier) end)
    if chance(1) then lines[#lines].item = ITEMS + 1 end
    return lines, all_local
end

-- Transactions. Each returns true to commit.

local function add_line(district, order, number, line)
    local item = all_rows("SELECT i_price::text, i_name, i_data FROM item WHERE i_id = ?", line.item)[1]
    if not item then
        assert(line.item > ITEMS, "an item is missing")
        return false
    end
    local in_stock, district_info = one_row(string.format(
        "SELECT s_quantity, s_dist_%02d, s_data FROM stock WHERE s_w_id = ? AND s_i_id = ? FOR UPDATE", district),
        line.supplier, line.item)
    local left = integer(in_stock) - line.quantity
    execute([[UPDATE stock SET s_quantity = ?, s_ytd = s_ytd + ?, s_order_cnt = s_order_cnt + 1,
        s_remote_cnt = s_remote_cnt + ? WHERE s_w_id = ? AND s_i_id = ?]],
        left >= 10 and left or left + 91, line.quantity, line.supplier == home and 0 or 1, line.supplier, line.item)
    execute("INSERT INTO order_line VALUES (?, ?, ?, ?, ?, ?, NULL, ?, ?::numeric, ?)",
        home, district, order, number, line.item, line.supplier, line.quantity,
        string.format("%.2f", line.quantity * tonumber(item[1])), district_info)
    return true
end

local function new_order()
    local district, customer = uniform(1, DISTRICTS), nurand(1023, 1, CUSTOMERS)
    local lines, all_local = choose_lines()
    one_row([[SELECT c_discount, c_last, c_credit, w_tax FROM customer, warehouse
        WHERE w_id = ? AND c_w_id = w_id AND c_d_id = ? AND c_id = ?]], home, district, customer)
    local order = integer(one_row([[UPDATE district SET d_next_o_id = d_next_o_id + 1
        WHERE d_w_id = ? AND d_id = ? RETURNING d_next_o_id - 1, d_tax]], home, district))
    execute("INSERT INTO orders VALUES (?, ?, ?, ?, localtimestamp, NULL, ?, ?)",
        home, district, order, customer, #lines, all_local)
    execute("INSERT INTO new_order VALUES (?, ?, ?)", home, district, order)
    for number, line in ipairs(lines) do
        if not add_line(district, order, number, line) then return false end
    end
    return true
end

local function payment()
    local district, amount = uniform(1, DISTRICTS), string.format("%.2f", uniform(100, 500000) / 100)
    local c_warehouse, c_district = home, district
    if chance(15) then c_warehouse, c_district = other_warehouse(), uniform(1, DISTRICTS) end
    local warehouse_name = one_row([[UPDATE warehouse SET w_ytd = w_ytd + ?::numeric WHERE w_id = ?
        RETURNING w_name, w_street_1, w_street_2, w_city, w_state, w_zip]], amount, home)
    local district_name = one_row([[UPDATE district SET d_ytd = d_ytd + ?::numeric WHERE d_w_id = ? AND d_id = ?
        RETURNING d_name, d_street_1, d_street_2, d_city, d_state, d_zip]], amount, home, district)
    local customer = choose_customer(c_warehouse, c_district)
    local credit = one_row([[UPDATE customer SET c_balance = c_balance - ?::numeric,
        c_ytd_payment = c_ytd_payment + ?::numeric, c_payment_cnt = c_payment_cnt + 1
        WHERE c_w_id = ? AND c_d_id = ? AND c_id = ?
        RETURNING c_credit, c_first, c_middle, c_last, c_street_1, c_street_2, c_city, c_state, c_zip, c_phone,
            c_since, c_credit_lim, c_discount, c_balance]], amount, amount, c_warehouse, c_district, customer)
    if credit == "BC" then
        local note = table.concat({customer, c_district, c_warehouse, district, home, amount, ""}, " ")
        one_row([[UPDATE customer SET c_data = left(? || c_data, 500) WHERE c_w_id = ? AND c_d_id = ? AND c_id = ?
            RETURNING left(c_data, 200)]], note, c_warehouse, c_district, customer)
    end
    execute("INSERT INTO history VALUES (?, ?, ?, ?, ?, localtimestamp, ?::numeric, ?)",
        c_warehouse, c_district, customer, home, district, amount, warehouse_name .. "    " .. district_name)
    return true
end

local function order_status()
    local district = uniform(1, DISTRICTS)
    local customer = choose_customer(home, district)
    one_row("SELECT c_balance, c_first, c_middle, c_last FROM customer WHERE c_w_id = ? AND c_d_id = ? AND c_id = ?",
        home, district, customer)
    local order = one_row([[SELECT o_id, o_entry_d, o_carrier_id FROM orders
        WHERE o_w_id = ? AND o_d_id = ? AND o_c_id = ? ORDER BY o_id DESC LIMIT 1]], home, district, customer)
    local lines = all_rows([[SELECT ol_i_id, ol_supply_w_id, ol_quantity, ol_amount, ol_delivery_d FROM order_line
        WHERE ol_w_id = ? AND ol_d_id = ? AND ol_o_id = ?]], home, district, integer(order))
    assert(#lines >= 5 and #lines <= 15, "an order has the wrong number of lines")
    return true
end

local function deliver(district, order, carrier)
    execute("DELETE FROM new_order WHERE no_w_id = ? AND no_d_id = ? AND no_o_id = ?", home, district, order)
    local customer = one_row(
        "UPDATE orders SET o_carrier_id = ? WHERE o_w_id = ? AND o_d_id = ? AND o_id = ? RETURNING o_c_id",
        carrier, home, district, order)
    execute("UPDATE order_line SET ol_delivery_d = localtimestamp WHERE ol_w_id = ? AND ol_d_id = ? AND ol_o_id = ?",
        home, district, order)
    local amount = one_row(
        "SELECT sum(ol_amount)::text FROM order_line WHERE ol_w_id = ? AND ol_d_id = ? AND ol_o_id = ?",
        home, district, order)
    execute([[UPDATE customer SET c_balance = c_balance + ?::numeric, c_delivery_cnt = c_delivery_cnt + 1
        WHERE c_w_id = ? AND c_d_id = ? AND c_id = ?]], amount, home, district, integer(customer))
end

local function delivery()
    local carrier = uniform(1, 10)
    for district = 1, DISTRICTS do
        local oldest = all_rows([[SELECT no_o_id FROM new_order WHERE no_w_id = ? AND no_d_id = ?
            ORDER BY no_o_id LIMIT 1 FOR UPDATE]], home, district)[1]
        if oldest then deliver(district, integer(oldest[1]), carrier) end
    end
    return true
end

local function stock_level()
    local next_order = integer(one_row("SELECT d_next_o_id FROM district WHERE d_w_id = ? AND d_id = ?",
        home, own_district))
    one_row([[SELECT count(DISTINCT s_i_id) FROM order_line, stock
        WHERE ol_w_id = ? AND ol_d_id = ? AND ol_o_id >= ? AND ol_o_id < ?
            AND s_w_id = ol_w_id AND s_i_id = ol_i_id AND s_quantity < ?]],
        home, own_district, next_order - 20, next_order, uniform(10, 20))
    return true
end

-- What sysbench calls

-- Cumulative percentages of the mix in clause 5.2.3.
local MIX = {
    {name = "new_order", up_to = 45, run = new_order},
    {name = "payment", up_to = 88, run = payment},
    {name = "order_status", up_to = 92, run = order_status},
    {name = "delivery", up_to = 96, run = delivery},
    {name = "stock_level", up_to = 100, run = stock_level},
}

local function microseconds()
    local time = ffi.new("struct tpcc_timespec")
    ffi.C.clock_gettime(CLOCK_MONOTONIC, time)
    return tonumber(time.seconds) * 1e6 + tonumber(time.nanoseconds) / 1e3
end

function thread_init()
    connection = sysbench.sql.driver():connect()
    home = sysbench.tid % sysbench.opt.warehouses + 1
    own_district = math.floor(sysbench.tid / sysbench.opt.warehouses) % DISTRICTS + 1
    for _, kind in ipairs(MIX) do totals[kind.name] = {commits = 0, microseconds = 0} end
end

-- After a deadlock or a serialization failure, sysbench rolls back and calls this again.
function event()
    local draw, position = uniform(1, 100), 1
    while draw > MIX[position].up_to do position = position + 1 end
    local kind, start = MIX[position], microseconds()
    execute("BEGIN")
    if kind.run() then
        execute("COMMIT")
        local total = totals[kind.name]
        total.commits, total.microseconds = total.commits + 1, total.microseconds + microseconds() - start
    else
        execute("ROLLBACK")
    end
end

function thread_done()
    for name, total in pairs(totals) do
        io.write(string.format("total %s commits=%d microseconds=%.0f\n", name, total.commits, total.microseconds))
    end
    connection:disconnect()
end
