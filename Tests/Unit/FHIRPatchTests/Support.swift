import Foundation
import JSON

/// Parses JSON in which `'` stands for `"` and a backtick for `'`.
func json(_ text: String) throws -> JSONValue {
    try JSONParser.parse(text.utf8.map { $0 == 0x27 ? 0x22 : $0 == 0x60 ? 0x27 : $0 })
}

extension JSONValue {
    /// The compact text with members sorted by name, for comparisons that ignore their order.
    var canonical: String { String(decoding: sorted.serialized(), as: UTF8.self) }

    private var sorted: JSONValue {
        if let array { return .array(array.map(\.sorted)) }
        guard let members = object?.members.sorted(by: { $0.name < $1.name }) else { return self }
        return .object(JSONObject(members.map { .init($0.name, $0.value.sorted) }))
    }
}

/// Published test data, if it lies beside the checkout.
enum SharedData {
    static let root = URL(fileURLWithPath: #filePath).resolvingSymlinksInPath()
        .deletingLastPathComponent().deletingLastPathComponent().deletingLastPathComponent()
        .deletingLastPathComponent()
        .deletingLastPathComponent().appendingPathComponent("shared")

    static let isPresent = FileManager.default.fileExists(atPath: root.path + "/fhir/test-cases")

    static func bytes(_ path: String) throws -> [UInt8] {
        Array(try Data(contentsOf: root.appendingPathComponent(path)))
    }

    static func load(_ path: String) throws -> JSONValue { try JSONParser.parse(bytes(path)) }
}

/// Runs on a stack of 512 KiB.
func onSmallStack<Value: Sendable>(_ body: @escaping @Sendable () -> Value) async -> Value {
    await withCheckedContinuation { continuation in
        let thread = Thread { continuation.resume(returning: body()) }
        thread.stackSize = 512 << 10
        thread.start()
    }
}

struct SplitMix: RandomNumberGenerator {
    var state: UInt64

    mutating func next() -> UInt64 {
        state &+= 0x9E37_79B9_7F4A_7C15
        var value = (state ^ (state >> 30)) &* 0xBF58_476D_1CE4_E5B9
        value = (value ^ (value >> 27)) &* 0x94D0_49BB_1331_11EB
        return value ^ (value >> 31)
    }

    mutating func pick<Item>(_ items: [Item]) -> Item { items[Int(next() % UInt64(items.count))] }

    /// Replaces, wraps or renames one part of a value.
    mutating func damage(_ value: JSONValue) -> JSONValue {
        let descends = next() % 8 > 0
        if descends, var members = value.object?.members, !members.isEmpty {
            let at = pick(Array(members.indices))
            if next() % 8 == 0, value["_" + members[at].name] == nil {
                members[at].name = "_" + members[at].name
            } else {
                members[at].value = damage(members[at].value)
            }
            return .object(JSONObject(members))
        }
        if descends, var items = value.array, !items.isEmpty {
            let at = pick(Array(items.indices))
            items[at] = damage(items[at])
            return .array(items)
        }
        return pick([
            .null, [], [:], "", "<&\"", "\u{1}", true, -1, 2, [value, value], [.null, value],
        ])
    }
}
