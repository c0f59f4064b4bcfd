import Diagnosis
import Foundation
import Gzip
import Surveys
import SwiftProtobuf
import WireProtocol

/// A survey, its report and some logs, as a gzipped tar archive (docs/operations/doctor.md).
package struct DebugBundle {
    package struct Missing: Encodable {
        package let item: String
        package let reason: String
    }

    private struct Manifest: Encodable {
        struct Log: Encodable {
            var file: String
            var omittedBytes: Int
        }

        var created: String
        var client: String
        var missing: [Missing]
        var logs: [Log]
    }

    package private(set) var missing: [Missing] = []
    package let report: Report
    private var tar: TarWriter

    /// - Parameter client: the version of `spinectl`.
    package init(_ survey: Survey, logs: [LogExcerpt], client: String) throws {
        tar = TarWriter(time: Int(survey.time.timeIntervalSince1970))
        report = Report(survey.facts)
        add("doctor.txt", text: .success(report.lines.map { "\(escaping($0))\n" }.joined()))
        try add("doctor.json", json: report)
        for (endpoint, reason) in survey.strayEndpoints {
            missing.append(Missing(item: endpoint, reason: reason))
        }
        for member in survey.members {
            let id = String(member.listed.id, radix: 16)
            let folder = "members/\(Self.fileName(member.listed.name))-\(id)"
            switch member.details {
            case .success(let details): add(details, to: folder)
            case .failure(let error): missing.append(Missing(item: folder, reason: error.reason))
            }
        }
        var manifest = Manifest(
            created: survey.time.ISO8601Format(), client: client, missing: missing, logs: [])
        for (index, log) in logs.enumerated() {
            let name = log.path.split(separator: "/").suffix(2).joined(separator: "-")
            let file = "logs/\(index + 1)-\(Self.fileName(name))"
            tar.add("spine-debug/\(file)", log.bytes)
            manifest.logs.append(Manifest.Log(file: file, omittedBytes: log.omitted))
        }
        try add("manifest.json", json: manifest)
    }

    package var compressed: [UInt8] { Gzip.compress(tar.archive) }

    private mutating func add(_ details: MemberDetails, to folder: String) {
        add("\(folder)/status.json", message: details.contact.status)
        add("\(folder)/members.json", message: details.contact.members)
        add("\(folder)/zones.json", message: details.zones)
        add("\(folder)/health.json", message: details.states)
        add("\(folder)/clocks.json", message: details.clocks)
        add("\(folder)/alarms.json", message: details.alarms)
        add("\(folder)/upgrade.json", message: details.upgrade)
        add("\(folder)/backup.json", message: details.backup)
        add("\(folder)/version.json", text: details.version)
        add("\(folder)/metrics-earlier.txt", text: details.contact.metrics)
        add("\(folder)/metrics.txt", text: details.metrics)
    }

    private mutating func add(_ path: String, text: Fact<String>) {
        switch text {
        case .success(let text): tar.add("spine-debug/\(path)", Array(text.utf8))
        case .failure(let error): missing.append(Missing(item: path, reason: error.reason))
        }
    }

    private mutating func add(_ path: String, message: Fact<some Message>) {
        var options = JSONEncodingOptions()
        options.preserveProtoFieldNames = true
        let text: Fact<String> = message.flatMap { message in
            Result { try message.jsonString(options: options) + "\n" }
                .mapError { Unavailable(describing: $0) }
        }
        add(path, text: text)
    }

    private mutating func add(_ path: String, json value: some Encodable) throws {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes, .prettyPrinted]
        encoder.keyEncodingStrategy = .convertToSnakeCase
        tar.add("spine-debug/\(path)", [UInt8](try encoder.encode(value)) + [0x0A])
    }

    private func escaping(_ line: String) -> String {
        line.unicodeScalars.map {
            $0.properties.generalCategory == .control ? $0.escaped(asASCII: true) : String($0)
        }.joined()
    }

    /// One path component, short enough for ustar with the longest prefix and suffix above.
    static func fileName(_ text: String) -> String {
        let safe = text.unicodeScalars.suffix(40).map { scalar -> Character in
            let character = Character(scalar)
            let isSafe = character.isLetter || character.isNumber || "-._".contains(character)
            return scalar.isASCII && isSafe ? character : "_"
        }
        return safe.isEmpty ? "unnamed" : String(safe)
    }
}
