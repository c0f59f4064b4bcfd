import Foundation
import JSON
import Logging
import Synchronization

/// Writes each entry to standard error as one JSON object on one line.
struct JSONLogHandler: LogHandler {
    private static let output = Mutex(())

    var logLevel = Logger.Level.info
    var metadata = Logger.Metadata()

    subscript(metadataKey key: String) -> Logger.Metadata.Value? {
        get { metadata[key] }
        set { metadata[key] = newValue }
    }

    func log(event: LogEvent) {
        var fields = metadata.merging(event.metadata ?? [:]) { $1 }
        if let error = event.error { fields["error"] = "\(error)" }
        Self.write(event.message.description, level: event.level, source: event.source, fields)
    }

    static func write(
        _ message: String, level: Logger.Level, source: String, _ fields: Logger.Metadata = [:]
    ) {
        let time = Date.ISO8601FormatStyle(includingFractionalSeconds: true).format(Date())
        let entry: JSONValue = [
            "time": .string(time), "level": .string(level.rawValue), "message": .string(message),
            "source": .string(source), "fields": json(.dictionary(fields)),
        ]
        let line = entry.serialized() + [UInt8(ascii: "\n")]
        // A log that cannot be written must not stop the node.
        output.withLock { _ in _ = try? FileHandle.standardError.write(contentsOf: line) }
    }

    private static func json(_ value: Logger.Metadata.Value) -> JSONValue {
        switch value {
        case .string, .stringConvertible: .string(value.description)
        case .array(let items): .array(items.map(json))
        case .dictionary(let members):
            .object(
                JSONObject(
                    members.sorted { $0.key < $1.key }
                        .map { JSONObject.Member($0.key, json($0.value)) }))
        }
    }
}
