import JSON

/// What a migration knows of one version of the source, apart from its content.
struct VersionRow {
    enum Status: String {
        case pending, written
        /// Only a Provenance records it: a deletion of nothing, or a refused version that was skipped.
        case noted
        /// It arrived after a newer version had been written.
        case late
    }

    var name: String
    /// Sorts the versions of one resource.
    var order: String
    var label: VersionLabel
    /// Sorts the queue: its time in microseconds, or else a neighbour's.
    var moment: Int
    var isDeletion: Bool
    var bytes = 0
    var status = Status.pending
    /// Its version id in the target.
    var target = ""
    /// The last reading of the source that had it, and the last comparison that found it in the target.
    var seen = 0
    var compared = 0
    /// Why it is not written, and the run or pass in which it is not tried again.
    var problem = ""
    var blockedIn = 0

    var key: String { "\(name) \(order)" }
    var queueKey: String { "queue \(Self.padded(moment)) \(key)" }
    var title: String { label.path(of: name) }

    static func padded(_ number: Int) -> String {
        let digits = String(max(number, 0))
        return String(repeating: "0", count: 19 - digits.utf8.count) + digits
    }

    static func order(of label: VersionLabel) -> String {
        label.number.map { "1" + padded($0) } ?? "0\(padded(label.microseconds ?? 0))\(label.id)"
    }
}

extension VersionRow {
    init(_ json: JSONValue) throws {
        let fields = json.strings
        guard fields.count == 13, let status = Status(rawValue: fields[4]) else {
            throw ToolError("the state directory is damaged; use a new one")
        }
        let numbers = fields[7...].map { Int($0) ?? 0 }
        self.init(
            name: fields[0], order: fields[1], label: VersionLabel(id: fields[2], time: fields[3]),
            moment: numbers[0], isDeletion: numbers[1] == 1, bytes: numbers[2], status: status,
            target: fields[5], seen: numbers[3], compared: numbers[4], problem: fields[6],
            blockedIn: numbers[5])
    }

    var json: JSONValue {
        let texts: [String] = [name, order, label.id, label.time, status.rawValue, target, problem]
        let numbers: [Int] = [moment, isDeletion ? 1 : 0, bytes, seen, compared, blockedIn]
        return JSONValue(strings: texts + numbers.map { String($0) })
    }
}

/// How far one resource has been written.
struct ResourceHead {
    /// Of the last version that is done.
    var order: String
    /// The newest version id in the target, or empty.
    var target: String
    var exists: Bool

    init(_ json: JSONValue?) {
        order = json?["order"]?.string ?? ""
        target = json?["target"]?.string ?? ""
        exists = json?["exists"] == .bool(true)
    }

    var json: JSONValue {
        ["order": .string(order), "target": .string(target), "exists": .bool(exists)]
    }
}

extension JSONValue {
    init(strings: [String]) { self = .array(strings.map(JSONValue.string)) }

    var strings: [String] { (array ?? []).compactMap(\.string) }
}
