import JSON
import BackupRepository
import Cryptography
import Primitives
import RecoveryAnalysis

/// The evidence of one drill (docs/formats/drill-report.md). It holds no key or value of any record.
package struct DrillReport: Codable, Sendable {
    package enum Status: String, Codable, Sendable { case pass, warn, fail }

    package struct Check: Codable, Sendable {
        package var name: String
        package var status: Status
        package var detail: String
        /// The number of the NCSC principle that the finding supports.
        package var principle: Int
    }

    package struct Objective: Codable, Sendable {
        /// nil if the drill did not get that far.
        package var achievedSeconds: Double?
        package var targetSeconds: Double
    }

    package struct FirstService: Codable, Sendable {
        package var keyspace: String
        package var achievedSeconds: Double
    }

    package struct Keyspace: Codable, Sendable {
        package var name: String
        package var revision: Int64
        package var versions: UInt64
        package var records: Int
        package var digest: String
    }

    package struct User: Codable, Sendable {
        package var name: String
        package var roles: [String]
    }

    /// One interval of the timeline, over all keyspaces.
    package struct Interval: Codable, Sendable {
        package var start: UTCTime
        package var writes: Int
        package var deletes: Int
        package var turnedOpaque: Int
        package var compression: Double?
        package var outliers: [Outlier.Kind]
    }

    /// The NCSC's principles for ransomware-resistant cloud backups, in short.
    static let principles = [
        "Backups are resilient to destructive actions",
        "Nobody can deny the customer all access to the backups",
        "An earlier version can be restored even if later ones are corrupted",
        "Keys for data at rest are managed robustly",
        "Significant changes and privileged actions raise alerts",
    ]
    private static let formatName = "spine-drill-report"

    package var format = Self.formatName
    package var formatVersion = 1
    package var started: UTCTime
    package var repository: String
    package var trustedBefore: UTCTime?
    package var manifestSigners: [String] = []
    package var sourceCluster: String?
    /// The SHA-256 of the point's manifest and, if the archive was used, of the last segment's.
    package var manifests: [String] = []
    package var restoredTo: UTCTime?
    package var keyspaces: [Keyspace] = []
    /// Without root, which a restore replaces. Both are nil if the backup has no users.
    package var users: [User]?
    package var roles: [String]?
    package var rto: Objective
    package var rpo: Objective
    /// nil unless a keyspace was restored first. `rto` is the time to full service.
    package var firstService: FirstService?
    package var checks: [Check] = []
    package var intervalSeconds: Int64?
    package var timeline: [Interval] = []
    /// nil if there are none.
    package var gaps: [Timeline.Gap]?
    package var lastClean: UTCTime?
    /// The author of the most changes in each outlier, without repeats; nil if there are none.
    package var outlierActors: [String]?
    package var passed = false
    /// Of the HTML page that was written with this report.
    package var pageSha256 = ""

    /// Checks the signature against the signer that the file names.
    package static func read(_ file: Bytes, named name: String) throws(BackupProblem) -> (
        DrillReport, Signer
    ) {
        let document = try SignedDocument(verifying: file, named: name)
        return (
            try SignedDocument.decode(
                document.content, format: formatName, versions: 1...1, named: name), document.signer
        )
    }

    /// Line ends and a byte order mark do not count.
    package static func sha256(ofPage page: Bytes) throws(CryptoError) -> String {
        Hex.encode(
            try Crypto.sha256(
                page.withoutByteOrderMark.filter { $0 != 0x0D })
        )
    }
}

extension DrillReport.Interval {
    static func totals(of timeline: Timeline) -> [Self] {
        (0..<timeline.intervals).map { number in
            var cell = Timeline.Cell()
            for series in timeline.series where series.group == Timeline.Series.allKeys {
                cell.add(series.cells[number] ?? Timeline.Cell())
            }
            let kinds = Set(timeline.outliers.filter { $0.interval == number }.map(\.kind))
            return Self(
                start: timeline.start(ofInterval: number), writes: cell.writes,
                deletes: cell.deletes,
                turnedOpaque: cell.turnedOpaque,
                compression: cell.compression.map { ($0 * 1_000).rounded() / 1_000 },
                outliers: kinds.sorted { $0.rawValue < $1.rawValue })
        }
    }
}
