import Foundation
import Primitives
import RecoveryRepository

extension ImpactReport {
    package struct Totals: Codable, Sendable {
        package var patients = 0
        /// By ODS code, the number of lines.
        package var organisations: [String: Int] = [:]
        /// By ODS code; nil if the directory has none of them.
        package var names: [String: String]?
        /// The lines about a patient that no organisation gets.
        package var unassigned = 0
    }

    /// The columns for organisations leave out authors, notes and other organisations.
    private static let sharedColumns = ["patient", "time", "kind", "description", "record"]
    private static let ownColumns = [
        "organisations", "keyspace", "revision", "actor", "trusted", "note", "organisation_names",
    ]

    package func totals() throws -> Totals {
        var (totals, last) = (Totals(), String?.none)
        try forEach { line in
            if line.patient != nil, line.patient != last { totals.patients += 1 }
            if line.patient != nil, line.organisations.isEmpty { totals.unassigned += 1 }
            for code in line.organisations { totals.organisations[code, default: 0] += 1 }
            last = line.patient
        }
        let known = names.filter { totals.organisations[$0.key] != nil }
        totals.names = known.isEmpty ? nil : known
        return totals
    }

    package func writeCSV(to write: (String) throws -> Void) throws {
        try write(CSV.text([Self.sharedColumns + Self.ownColumns]))
        try forEach { line in
            let own: [String] = [
                line.organisations.joined(separator: " "), line.keyspace, "\(line.revision)",
                line.actor ?? "", line.trusted ? "yes" : "no", line.note ?? "",
                named(line.organisations.filter { names[$0] != nil }),
            ]
            try write(CSV.line(Self.sharedCells(line) + own))
        }
    }

    /// One object with `summary`, `totals` and `lines`.
    package func writeJSON(limit: Int = .max, to write: (String) throws -> Void) throws {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        func text(_ value: some Encodable) throws -> String {
            String(decoding: try encoder.encode(value), as: UTF8.self)
        }
        try write(#"{"summary":\#(text(summary)),"totals":\#(text(totals())),"lines":["#)
        var count = 0
        try forEach { line in
            if count < limit { try write((count > 0 ? "," : "") + text(line)) }
            count += 1
        }
        try write("]}\n")
    }

    /// Writes `all.csv`, `all.json` and `organisations/CODE.csv`, in place of those of an earlier report.
    package func write(into directory: String) throws {
        let (folder, header) = ("\(directory)/organisations", CSV.text([Self.sharedColumns]))
        try Self.create(directory)
        for name in try FileManager.default.contentsOfDirectory(atPath: folder)
        where name.hasSuffix(".csv") {
            let path = "\(folder)/\(name)"
            let start = try FileHandle(forReadingAtPath: path)?.read(upToCount: header.utf8.count)
            if start == Data(header.utf8), unlink(path) != 0 {
                throw Workspace.failure("delete", path)
            }
        }
        try Workspace.replace("\(directory)/all.csv") { try writeCSV(to: $0) }
        try Workspace.replace("\(directory)/all.json") { try writeJSON(to: $0) }

        let sorted = ExternalSorter(scratch: workspace.scratch)
        try forEach { line in
            for code in line.organisations {
                try sorted.add(
                    key: ArraySlice(code.utf8),
                    value: ArraySlice(CSV.line(Self.sharedCells(line)).utf8))
            }
        }
        let cursor = try sorted.cursor()
        var next = try cursor.next()
        while let code = next?.key {
            try Workspace.replace("\(folder)/\(String(decoding: code, as: UTF8.self)).csv") {
                write in
                try write(header)
                while let (key, row) = next, key == code {
                    try write(String(decoding: row, as: UTF8.self))
                    next = try cursor.next()
                }
            }
        }
    }

    /// Lets a command fail on a wrong path before it reads the archive.
    package static func create(_ directory: String) throws {
        guard !directory.isEmpty else {
            errno = ENOENT
            throw Workspace.failure("create the directory", "''")
        }
        let path = "\(directory)/organisations/"
        for slash in path.indices.dropFirst() where path[slash] == "/" {
            let part = String(path[..<slash])
            guard mkdir(part, 0o700) == 0 || errno == EEXIST else {
                throw Workspace.failure("create the directory", part)
            }
        }
    }

    private static func sharedCells(_ line: Line) -> [String] {
        [line.patient ?? "", "\(line.time)", line.kind, line.description, line.key]
    }

}
