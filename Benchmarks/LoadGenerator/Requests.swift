import Primitives

/// Writes the requests of a load. Keys are `bench/` and twelve digits, so that those from n to n + 100 follow
/// each other; they are drawn, and first put, in random order.
struct Requests {
    struct Settings {
        var operation: Operation
        /// Keys 0 to this one exist, or will once loaded.
        var keys: Int
        /// The first one to load.
        var firstKey = 0
        var valueBytes: Int
        var isCompressible: Bool
        var batch = 1
        /// Of Zipf's law.
        var exponent = 0.0
        var seed: UInt64
    }

    struct Head {
        var method: Method
        /// Bytes that the answer must have at least: a read that finds nothing is no success.
        var answerBytes = 0
    }

    static let rangeKeys = 100

    let settings: Settings
    var chance: SeededGenerator
    /// The newest one.
    var message = Message()
    private(set) var key = Array("bench/000000000000".utf8)
    private let values: Values
    private let choice: KeyChoice
    /// Numbers of keys that are still to be loaded, the next one last.
    private var unwritten: [UInt32] = []

    init(_ settings: Settings) {
        self.settings = settings
        chance = SeededGenerator(seed: settings.seed)
        let isRecords = settings.operation == .loadRecords
        values = Values(
            isRecords ? .documents : settings.isCompressible ? .digits : .noise,
            bytes: settings.valueBytes, using: &chance)
        choice = KeyChoice(keys: settings.keys, exponent: settings.exponent)
        if isRecords || settings.operation == .load {
            let all = UInt32(settings.firstKey)..<UInt32(settings.keys)
            unwritten = all.shuffled(using: &chance)
            if isRecords {
                unwritten.insert(
                    contentsOf: all.shuffled(using: &chance).prefix(all.count / 5), at: 0)
            }
        }
    }

    var bytes: [UInt8] { message.bytes }

    /// Writes the next request of a client; nil when all is loaded.
    mutating func next(for client: Int) -> Head? {
        message.begin()
        let head = write(for: client)
        message.end()
        return head
    }

    private mutating func write(for client: Int) -> Head? {
        switch settings.operation {
        case .put: return put(drawn())
        case .watch: return put(0)
        case .get: return get(isSerializable: false)
        case .getSerializable: return get(isSerializable: true)
        case .mixed: return chance.next() % 10 == 0 ? put(drawn()) : get(isSerializable: false)
        case .range: return range()
        case .transaction: return transaction()
        case .first: return all { $0.append(3, 1) }  // limit
        case .count: return all { $0.append(9, 1) }  // count_only
        case .load: return load()
        case .loadRecords: return loadRecords()
        case .query: return query(patient: drawn() / Self.recordsOfPatient)
        case .nativePut: return nativePut(drawn(), for: client)
        case .nativeGet: return nativeGet(drawn(), for: client)
        case .lease: preconditionFailure("a keep-alive is written by keepAlive")
        }
    }

    // MARK: - etcd's KV. Field numbers here and below are those of its `rpc.proto`.

    private mutating func put(_ number: Int) -> Head {
        name(number)
        message.append(1, key)
        message.append(2, value())
        return Head(method: .put)
    }

    private mutating func get(isSerializable: Bool) -> Head {
        name(drawn())
        message.append(1, key)
        if isSerializable { message.append(7, 1) }
        return Head(method: .range, answerBytes: settings.valueBytes)
    }

    private mutating func range() -> Head {
        let first = min(drawn(), settings.keys - Self.rangeKeys)
        name(first)
        message.append(1, key)
        name(first + Self.rangeKeys)
        message.append(2, key)
        return Head(method: .range, answerBytes: Self.rangeKeys * settings.valueBytes)
    }

    /// What begins with `bench/`.
    private mutating func all(_ more: (inout Message) -> Void) -> Head {
        message.append(1, "bench/".utf8)
        message.append(2, "bench0".utf8)
        more(&message)
        return Head(method: .range, answerBytes: 1)
    }

    private mutating func transaction() -> Head {
        name(drawn())
        let written = key
        name(drawn())
        let read = key
        let value = value()
        message.append(1) { compare in
            compare.append(1, 1)  // greater
            compare.append(2, 1)  // than the create revision
            compare.append(3, written)
            compare.append(5, 0)
        }
        message.append(2) { operation in
            operation.append(2) { put in
                put.append(1, written)
                put.append(2, value)
            }
        }
        message.append(2) { operation in
            operation.append(1) { range in range.append(1, read) }
        }
        return Head(method: .transact, answerBytes: settings.valueBytes)
    }

    private mutating func load() -> Head? {
        let numbers = takeUnwritten()
        guard let first = numbers.first else { return nil }
        guard settings.batch > 1 else { return put(first) }
        for number in numbers {
            name(number)
            let (key, value) = (key, value())
            message.append(2) { operation in
                operation.append(2) { put in
                    put.append(1, key)
                    put.append(2, value)
                }
            }
        }
        return Head(method: .transact)
    }

    // MARK: - Streams

    mutating func watch(_ number: Int) {
        name(number)
        let key = key
        message.begin()
        message.append(1) { create in create.append(1, key) }
        message.end()
    }

    mutating func grant(lease: UInt64, seconds: UInt64) {
        message.begin()
        message.append(1, seconds)
        message.append(2, lease)
        message.end()
    }

    mutating func keepAlive(lease: UInt64) {
        message.begin()
        message.append(1, lease)
        message.end()
    }

    // MARK: - Keys and values

    mutating func drawn() -> Int { choice.draw(using: &chance) }

    mutating func value() -> ArraySlice<UInt8> { values.draw(using: &chance) }

    /// As many as a request has; each once, since no transaction may put a key twice.
    mutating func takeUnwritten() -> [Int] {
        let numbers = Set(unwritten.suffix(settings.batch))
        unwritten.removeLast(min(settings.batch, unwritten.count))
        return numbers.sorted().map { Int($0) }
    }

    mutating func name(_ number: Int) {
        var rest = number
        for place in stride(from: key.count - 1, through: key.count - 12, by: -1) {
            key[place] = UInt8(ascii: "0") + UInt8(rest % 10)
            rest /= 10
        }
    }
}
