import FHIRCore
import FHIRDatabase
import FHIRSearch
import FHIRValidation
import NHSRecords
import NHSStore
import Primitives
import RecordModel
import RecordStore

/// One bounded read of a partition's change log, for the changes that can start or end an exception.
struct KeeperChanges: Sendable {
    /// The services whose records the partition has.
    struct Roles: Sendable {
        let hasPrescriptions, hasPatients, hasDirectory: Bool

        init(_ settings: DatabaseSettings) {
            hasPrescriptions = settings.serviceBases[NHSService.eps] == settings.mount
            hasPatients = settings.serviceBases[NHSService.pds] == settings.mount
            hasDirectory = settings.directoryBase == settings.mount
        }
    }

    private static let changesMax = 10_000, tasksMax = 200, patientsReadMax = 500, patientsMax = 50
    private static let taskPrefix = Bytes(NHSService.prescriptionPrefix.utf8)
    private static let patientPrefix = Bytes("Patient/".utf8)

    /// The first change that was not examined.
    private(set) var position: VersionPosition
    /// Of the log, at this read.
    let end: VersionPosition
    private(set) var isAtEnd = false
    /// The present version of each changed Task; nil if it is deleted, or only a full review can judge the change.
    private(set) var tasks: [PrescriptionID: Record?] = [:]
    private(set) var patients: Set<String> = []
    private(set) var hasNewDirectory = false
    private(set) var hasChangedLists = false
    /// The server's own records do not count, or saving a cursor would be the reason to save the next.
    private(set) var hasPassedResources = false
    private var patientsRead = 0

    init(from start: VersionPosition, _ roles: Roles, _ reader: RecordReader) throws {
        position = start
        end = max(start, .first(of: reader.revision.next))
        let log = try reader.changeLog(in: start..<end, descending: false)
        for _ in 0..<Self.changesMax {
            guard let change = try log.next() else {
                (position, isAtEnd) = (end, true)
                return
            }
            position = change.position.successor
            if change.key.first == UInt8(ascii: "$") {
                note(serverKey: change.key, roles)
            } else {
                hasPassedResources = true
                try note(change, roles, reader)
            }
            guard tasks.count < Self.tasksMax, patients.count < Self.patientsMax,
                patientsRead < Self.patientsReadMax
            else { return }
        }
    }

    private mutating func note(_ change: LoggedChange, _ roles: Roles, _ reader: RecordReader)
        throws
    {
        if roles.hasPrescriptions, change.key.starts(with: Self.taskPrefix) {
            guard let id = StoredPrescription.id(of: change.key) else { return }
            let version: RecordVersion? = try reader.version(of: change)
            // A revert or a replay has not asked PDS, and an earlier change may have needed a review.
            let isPlain: Bool = version?.authorship.kind == .direct && tasks[id] != .some(nil)
            tasks.updateValue(isPlain ? version?.content : nil, forKey: id)
        } else if roles.hasPatients, let number = Self.number(in: change.key) {
            patientsRead += 1
            let new = ExceptionStandard.facts(
                ofPatient: try reader.version(of: change)?.content?.value)
            guard change.previousRevision > .none else {
                // No prescription follows the nomination of a patient whom PDS did not hold.
                if !new.standing.isEmpty { patients.insert(number) }
                return
            }
            let previous: Record? = try reader.history(
                of: change.key, below: change.position, limit: 1, bytesMax: .max, findsLast: false
            ).versions.first?.content
            if previous == nil || ExceptionStandard.facts(ofPatient: previous?.value) != new {
                patients.insert(number)
            }
        }
    }

    private mutating func note(serverKey key: Bytes, _ roles: Roles) {
        if key.starts(with: ExceptionKey.lists) {
            hasChangedLists = true
        } else if key.starts(with: OrganisationList.keyPrefix) {
            hasNewDirectory = roles.hasDirectory
        } else if key.starts(with: RecoveryHold.prefix),
            let held = RecoveryHold(key: key, value: [])?.resourceKey
        {
            if roles.hasPatients, let number = Self.number(in: held) { patients.insert(number) }
            if roles.hasPrescriptions, let id = StoredPrescription.id(of: held) {
                tasks.updateValue(nil, forKey: id)
            }
        }
    }

    private static func number(in key: Bytes) -> String? {
        guard key.starts(with: patientPrefix) else { return nil }
        let id = String(decoding: key.dropFirst(patientPrefix.count), as: UTF8.self)
        return NHSNumber.isValid(id) ? id : nil
    }
}
