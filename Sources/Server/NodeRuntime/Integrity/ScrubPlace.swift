import struct Foundation.Data
import Primitives

/// What the scrubber is to read next. Kept in `DATA-DIR/scrub` while a pass lasts, so that a member which is
/// started again goes on with it (docs/operations/integrity.md).
enum ScrubPlace: Hashable, Sendable {
    /// The engine's table files with higher numbers than this one.
    case tables(after: UInt64)
    /// The rows of a group from this key of the engine on; empty: all.
    case rows(GroupID, from: Bytes)
    /// The records of a group with higher keys than this one; empty: all.
    case records(GroupID, after: Bytes)
    case log(GroupID)

    static let beginning = ScrubPlace.tables(after: 0)

    static let fileName = "scrub"
    /// A longer key is cut: what lies between is read once more.
    private static let keyBytesMax = 4 << 10

    /// The next step of the pass.
    ///
    /// - Parameter groups: ascending.
    /// - Returns: nil at the end.
    func next(of groups: [GroupID]) -> ScrubPlace? {
        switch self {
        case .tables: groups.first.map { .rows($0, from: []) }
        case .rows(let group, _): .records(group, after: [])
        case .records(let group, _): .log(group)
        case .log(let group): groups.first { $0 > group }.map { .rows($0, from: []) }
        }
    }

    /// - Returns: nil where there is no file, or one that says nothing: whatever is wrong with it costs a pass that
    ///   begins anew.
    static func read(in path: String, keys: DataKeys? = nil) -> ScrubPlace? {
        guard let text = try? SensitiveFile(fileName, in: path, keys: keys).read() else {
            return nil
        }
        let place = ScrubPlace(text.split(whereSeparator: \.isWhitespace))
        return place.flatMap { text == DataDirectory.sealed($0.body) ? $0 : nil }
    }

    /// Durable when it returns.
    ///
    /// - Parameter place: nil: no pass is under way.
    static func write(_ place: ScrubPlace?, in path: String, keys: DataKeys? = nil)
        throws(ConfigurationError)
    {
        try SensitiveFile(fileName, in: path, keys: keys).write(place?.body, takesReserve: false)
    }

    private var body: String {
        let words: [String] =
            switch self {
            case .tables(let number): ["tables", "\(number)"]
            case .rows(let group, let key): ["rows", "\(group.rawValue)", Self.text(of: key)]
            case .records(let group, let key): ["records", "\(group.rawValue)", Self.text(of: key)]
            case .log(let group): ["log", "\(group.rawValue)"]
            }
        let line = words.filter { !$0.isEmpty }.joined(separator: " ")
        return "version 1\n\(line)\n"
    }

    private static func text(of key: Bytes) -> String {
        Data(key.prefix(keyBytesMax)).base64EncodedString()
    }

    /// What the words may mean. Whoever asks compares it with them.
    private init?(_ words: [Substring]) {
        guard words.count > 4, let number = UInt64(words[3]) else { return nil }
        let group = GroupID(UInt32(truncatingIfNeeded: number))
        let key = Bytes(Data(base64Encoded: String(words[4])) ?? Data())
        switch words[2] {
        case "tables": self = .tables(after: number)
        case "rows": self = .rows(group, from: key)
        case "records": self = .records(group, after: key)
        case "log": self = .log(group)
        default: return nil
        }
    }
}
