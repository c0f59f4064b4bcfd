import Primitives
import RecordModel
import RecordStore

/// What a restored cluster must know to read its records as the source did (docs/reference/settings.md).
package struct ClusterSettings: Hashable, Sendable {
    /// Named like the flags of `spined`, where there is one.
    package enum Name: String, CaseIterable, Sendable {
        case pdsBase = "pds-base"
        case nrlBase = "nrl-base"
        case epsBase = "eps-base"
        case scrBase = "scr-base"
        case timeZone = "fhir-time-zone"
        case baseURL = "fhir-base-url"
        case encryption
        case odsBase = "ods-base"
        case epsRefuse = "eps-refuse"
        case epsRetention = "eps-retention"
        case epsUncollected = "eps-uncollected"
        case epsUncollectedUrgent = "eps-uncollected-urgent"
        case receiptRetention = "receipt-retention"
        case epsAuthorities = "eps-authorities"
        case epsRevocationLists = "eps-revocation-lists"
        case epsSignaturesFrom = "eps-signatures-from"
        case epsSignatureAlgorithm = "eps-signature-algorithm"
        case epsReinstated = "eps-reinstated"
        case scrRefuse = "scr-refuse"
        case documentBucket = "document-bucket"
        /// The server chooses it when a bucket is first named.
        case documentFolder = "document-folder"
        case documentThreshold = "document-threshold"
        case documentSizeMax = "document-size-max"
        case documentTotalMax = "document-total-max"

        package static let bases: [Name] = [.pdsBase, .nrlBase, .epsBase, .scrBase, .odsBase]

        /// The value of a cluster or backup that states none.
        package var defaultValue: String {
            switch self {
            case .pdsBase, .nrlBase, .epsBase, .scrBase, .odsBase: KeyspaceID.fhir.name
            case .timeZone: "UTC"
            case .epsRefuse: "all"
            case .scrRefuse: "patient-mismatch"
            case .baseURL, .epsAuthorities, .epsRevocationLists, .epsSignaturesFrom: ""
            case .epsReinstated, .documentBucket, .documentFolder: ""
            case .documentThreshold: "256KiB"
            case .documentSizeMax: "4GiB"
            case .documentTotalMax: "1024TiB"
            case .epsRetention, .receiptRetention: "forever"
            case .epsSignatureAlgorithm: "RS256"
            case .epsUncollected: "7d"
            case .epsUncollectedUrgent: "4h"
            case .encryption: "off"
            }
        }

        /// Only `settings set` changes the others, so no member can depart from them.
        package var hasFlag: Bool { storesDefault || self == .baseURL || self == .encryption }
        /// Whether records that were written under the default would be misread under another value.
        package var storesDefault: Bool { Self.bases.contains(self) || self == .timeZone }
        /// Whether its value is a list of certificates.
        package var holdsCertificates: Bool { self == .epsAuthorities }
        package var bytesMax: Int { holdsCertificates ? 32 << 10 : ClusterSettings.bytesMax }

        /// A value as logs, metrics and tables show it.
        package func abbreviating(_ value: String) -> String {
            guard holdsCertificates, !value.isEmpty else { return value }
            let count = value.split(separator: ",").count
            return "\(count) certificate\(count == 1 ? "" : "s")"
        }

        /// The harm that a valid value can do.
        package func risk(of value: String) -> String? {
            switch (self, (ClusterSettings.seconds(value) ?? .max) / 86_400) {
            case (.receiptRetention, ..<1): "is under a day, and a later retry is applied again"
            case (.epsRetention, ..<30):
                "is under 30 days, and a removed prescription cannot be tracked or corrected"
            case (.epsRefuse, _)
            where value.contains("over-supply") || value.contains("foreign-cancellation"):
                "cannot refuse over-supply or foreign-cancellation: a supply and a cancellation are always recorded"
            case (.epsUncollected, 29...):
                "is over 28 days, so a patient can go without a medicine for a month before the prescriber is notified"
            default: nil
            }
        }

        /// In the `system` keyspace.
        package var key: Bytes { ClusterSettings.prefix + rawValue.utf8 }
    }

    /// A new cluster stores it. Records of a cluster or backup that states no zone were written under UTC.
    package static let newTimeZone = "Europe/London"
    /// Present if the cluster began empty, and so may take `newTimeZone`.
    package static let newKey = Bytes("settings-new".utf8)
    package static let originsPrefix = Bytes("fhir-origins/".utf8)
    /// Present from a restore until the revocations in EPS's base have been copied to `system`.
    package static let revocationsAwaitedKey = Bytes("revoked-awaited".utf8)
    private static let prefix = Bytes("settings/".utf8)
    private static let notRestoredPrefix = Bytes("not-restored/".utf8)
    private static let bytesMax = 2_048
    private static let linesMax = 10_000

    package var values: [Name: String] = [:]
    /// The keyspaces and shards that a restore has left out.
    package var notRestored: Set<KeyspaceID> = []
    /// The members' FHIR origins, under which an absolute reference is local.
    package var origins: Set<String> = []

    package init() {}

    package subscript(name: Name) -> String { values[name] ?? name.defaultValue }

    package var isEmpty: Bool { self == ClusterSettings() }
    package var isEncrypted: Bool { self[.encryption] == "on" }
    package static let clearPointRefusal =
        "the cluster is encrypted at rest, and this recovery point would be clear text; seal it with --recipient, or add --allow-unencrypted"
    /// The settings that do not have their default.
    package var chosen: [Name] { Name.allCases.filter { self[$0] != $0.defaultValue } }

    /// Of a duration such as `90d`; nil for other text, and above 100 years.
    package static func seconds(_ text: String) -> Int64? {
        let units: [Character?: Int64] = ["s": 1, "m": 60, "h": 3_600, "d": 86_400]
        guard let unit = units[text.last], let count = Int64(text.dropLast()), count > 0,
            count <= 36_525 * 86_400 / unit
        else { return nil }
        return count * unit
    }

    /// Of a size such as `256KiB`; nil for other text, and above 1024 TiB.
    package static func bytes(_ text: String) -> Int? {
        let shifts: [Substring: Int] = ["": 0, "KiB": 10, "MiB": 20, "GiB": 30, "TiB": 40]
        let digits: Substring = text.prefix { $0.isASCII && $0.isNumber }
        guard let shift = shifts[text.dropFirst(digits.count)], let count = Int(digits),
            count <= (1 << 50) >> shift
        else { return nil }
        return count << shift
    }

    package static func isValue(_ text: String, of name: Name? = nil) -> Bool {
        text.utf8.count <= name?.bytesMax ?? bytesMax && text.utf8.allSatisfy { 0x21...0x7E ~= $0 }
    }
}

/// The text form: sorted lines of a name, a space and a value.
extension ClusterSettings {
    package var text: String {
        var lines: [String] = values.map { "\($0.rawValue) \($1)\n" }
        lines += notRestored.map { "not-restored \($0.name)\n" }
        lines += origins.map { "fhir-origin \($0)\n" }
        return lines.sorted().joined()
    }

    /// nil if a line is invalid. That includes an unknown name: the data would be misread without that setting.
    package init?(parsing text: String) {
        let lines = text.split(separator: "\n")
        guard lines.count <= Self.linesMax else { return nil }
        for line in lines {
            let words = line.split(separator: " ", omittingEmptySubsequences: false).map(
                String.init)
            guard words.count == 2, Self.isValue(words[1], of: Name(rawValue: words[0])) else {
                return nil
            }
            if let name = Name(rawValue: words[0]), values[name] == nil {
                values[name] = words[1]
            } else if words[0] == "not-restored", let group = KeyspaceID(nameOrShard: words[1]),
                group != .system
            {
                notRestored.insert(group)
            } else if words[0] == "fhir-origin", !words[1].isEmpty {
                origins.insert(words[1])
            } else {
                return nil
            }
        }
    }
}

/// The records of the `system` keyspace (docs/formats/system-records.md).
extension ClusterSettings {
    package static func key(notRestored group: KeyspaceID) -> Bytes {
        notRestoredPrefix + group.name.utf8
    }

    package init(reading system: RecordReader) throws(RecordReadFailure) {
        for name in Name.allCases {
            values[name] = try system.record(name.key).map {
                String(decoding: $0.value, as: UTF8.self)
            }
        }
        let keys = try system.keys(in: .prefix(Self.notRestoredPrefix), limit: Self.linesMax)
        notRestored = Set(
            keys.compactMap {
                KeyspaceID(
                    nameOrShard: String(
                        decoding: $0.dropFirst(Self.notRestoredPrefix.count), as: UTF8.self))
            })
        for record in try system.range(RangeRequest(range: .prefix(Self.originsPrefix))).records {
            let lines = record.value.split(separator: 0x0A).map {
                String(decoding: $0, as: UTF8.self)
            }
            origins.formUnion(lines.filter { Self.isValue($0) })
        }
    }

    /// The writes that give a cluster these settings from a backup.
    package var restoring: [Operation] {
        var puts: [PutRequest] = values.map { PutRequest(key: $0.key, value: Bytes($1.utf8)) }
        puts += notRestored.map { PutRequest(key: Self.key(notRestored: $0), value: []) }
        puts.append(
            PutRequest(
                key: Self.originsPrefix + "restored".utf8,
                value: Bytes(origins.sorted().joined(separator: "\n").utf8)))
        if !self[.epsAuthorities].isEmpty {
            puts.append(PutRequest(key: Self.revocationsAwaitedKey, value: []))
        }
        return puts.map { .put($0) }
    }
}
