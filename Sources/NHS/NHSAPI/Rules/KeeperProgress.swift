import FHIRDatabase
import FHIRSearch
import JSON
import NHSRecords
import Primitives
import RecordModel
import RecordStore
import Threading

/// How far the `ExceptionKeeper` of one partition has come (docs/formats/fhir-records.md, "Exceptions").
struct KeeperProgress: Equatable, Sendable {
    static let day: Int64 = 86_400_000
    /// A list is incomplete once a change has waited so long.
    private static let lagMicrosecondsMax: UInt64 = 300_000_000
    /// Without a stored cursor, a keeper examines the changes of so long ago, up to `revisionsBackMax`.
    private static let microsecondsBack: UInt64 = 3_600_000_000
    private static let revisionsBackMax: Int64 = 10_000

    struct Sweep: Equatable, Sendable {
        /// An index of `ExceptionStandard.sweeps`. The stored records follow the last.
        var phase = 0
        var position: VersionPosition?
        var key: Bytes = []
    }

    /// The partition's epoch, which changes with a restore or a move.
    var epoch: String
    /// The first change that has not been examined.
    var position: VersionPosition
    /// The last Task that was visited because of its age.
    var aged: VersionPosition?
    /// What the lists were derived under.
    var basis = ""
    var sweep: Sweep?
    /// The day in UTC on which the newest sweep began.
    var sweepDay: Int64 = 0
    /// A sweep has ended under this basis.
    var hasSwept = false

    static func epoch(of reader: RecordReader) -> String {
        Hex.encode(Partition.epoch(of: reader) ?? [])
    }

    static func basis(in reader: RecordReader, _ partition: Partition) throws -> String {
        let settings: DatabaseSettings = partition.db.settings
        let eps = settings.serviceSettings as? EPSSettings
        let periods: EPSSettings = eps ?? EPSSettings()
        // A member of release 0.5.0 compares the text with its own.
        let rules: String? =
            partition.records.status.clusterLevel < .six
            ? nil : eps?.releaseBasis
        let request: Revision = try reader.record(ExceptionKey.sweepRequest)?.modRevision ?? .none
        return
            "\(periods.uncollectedSeconds) \(periods.urgentUncollectedSeconds) \(settings.registryBase ?? "") \(settings.directoryBase ?? "") \(request.rawValue)"
            + (rules.map { " " + $0 } ?? "")
    }

    /// nil if there is none, or it cannot be read.
    static func stored(in reader: RecordReader) throws -> KeeperProgress? {
        try reader.record(ExceptionKey.progress).flatMap { Self(value: $0.value) }
    }

    /// For a keeper whose cursor is missing or of another epoch. It has no basis, so a sweep follows.
    static func restarting(after stored: KeeperProgress?, in reader: RecordReader) throws -> Self {
        if let stored, stored.canContinue(in: reader) {
            return Self(epoch: epoch(of: reader), position: stored.position)
        }
        var start: Revision = reader.revision.next
        // A sweep does not find the exceptions of finished prescriptions.
        if try reader.hasPrescriptions {
            let newest: UInt64 = reader.newestTimestamp.microseconds
            start = max(
                try reader.firstRevision(notBefore: newest - min(newest, microsecondsBack)),
                Revision(start.rawValue - revisionsBackMax))
        }
        return Self(epoch: epoch(of: reader), position: .first(of: start))
    }

    func canContinue(in reader: RecordReader) -> Bool {
        reader.historyFloor <= position.revision && position.revision <= reader.revision.next
    }

    /// By the stored progress.
    static func isCaughtUp(in reader: RecordReader, _ partition: Partition, at now: Int64)
        throws -> Bool
    {
        let settings: DatabaseSettings = partition.db.settings
        let isInUse: Bool =
            try settings.serviceBases[NHSService.eps] == settings.mount && reader.hasPrescriptions
        guard let stored = try stored(in: reader) else { return !isInUse }
        guard stored.epoch == epoch(of: reader), stored.canContinue(in: reader),
            try !isInUse
                || stored.basis == basis(in: reader, partition) && stored.hasSwept
                    && now / day - stored.sweepDay <= 2
        else { return false }
        let log = try reader.changeLog(
            in: stored.position..<max(stored.position, .first(of: reader.revision.next)),
            descending: false)
        for _ in 0..<1_000 {
            guard let change = try log.next() else { break }
            guard change.key.first != UInt8(ascii: "$"),
                let version = try reader.version(of: change)
            else { continue }
            return version.timestamp.microseconds + lagMicrosecondsMax > wallClockMicroseconds()
        }
        return true
    }
}

extension KeeperProgress {
    var value: Bytes {
        func text(_ position: VersionPosition) -> JSONValue {
            .string("\(position.revision.rawValue) \(position.subRevision)")
        }
        let members: JSONValue = [
            "epoch": .string(epoch), "position": text(position), "basis": .string(basis),
            "sweepDay": .string("\(sweepDay)"), "hasSwept": .bool(hasSwept),
        ]
        return members.with("aged", aged.map(text))
            .with("sweepPhase", sweep.map { .string("\($0.phase)") })
            .with("sweepPosition", sweep?.position.map(text))
            .with("sweepKey", sweep.map { .string(Hex.encode($0.key)) }).serialized()
    }

    private init?(value: Bytes) {
        func position(_ value: JSONValue?) -> VersionPosition? {
            guard let fields = value?.string?.split(separator: " "), fields.count == 2,
                let revision = Int64(fields[0]), (0..<Int64.max).contains(revision),
                let subRevision = UInt32(fields[1]), subRevision < .max
            else { return nil }
            return VersionPosition(revision: Revision(revision), subRevision: subRevision)
        }
        guard let json = try? JSONParser.parse(value), let epoch = json["epoch"]?.string,
            let start = position(json["position"]), let basis = json["basis"]?.string,
            let day = json["sweepDay"]?.string.flatMap({ UInt32($0) })
        else { return nil }
        self.init(
            epoch: epoch, position: start, aged: position(json["aged"]), basis: basis,
            sweepDay: Int64(day), hasSwept: json["hasSwept"] == true)
        sweep = json["sweepPhase"]?.string.flatMap { UInt8($0) }.map {
            Sweep(
                phase: Int($0), position: position(json["sweepPosition"]),
                key: json["sweepKey"]?.string.flatMap(Hex.decode) ?? [])
        }
    }
}

extension RecordReader {
    func hasKey(under prefix: Bytes) throws -> Bool {
        try !keys(in: .prefix(prefix), limit: 1).isEmpty
    }

    /// The first partition may have only the exceptions of the others.
    var hasPrescriptions: Bool {
        get throws {
            try hasKey(under: Bytes(NHSService.prescriptionPrefix.utf8))
                || hasKey(under: ExceptionKey.records) || hasKey(under: ExceptionKey.lists)
                || hasKey(under: ExceptionKey.unsent)
        }
    }
}
