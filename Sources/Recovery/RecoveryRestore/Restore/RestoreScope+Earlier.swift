import FHIRCore
import FHIRSearch
import JSON
import NHSRecords
import Primitives
import RecordModel
import RecoveryRepository
import StoreAPI

/// Releases up to 0.3.0 chose a service's base by a flag, which their backups do not state. In the wrong base, a service
/// would find no prescription and no opt-out.
extension RestoreScope {
    /// Gives each service the base that has its records, if the backup has no settings.
    func findServiceBases(_ workspace: Workspace) async throws {
        let groups: [KeyspaceID] = keyspaces.filter { $0.id.isFHIR && $0.rowCount > 0 }.map(\.id)
        guard settings?.values.isEmpty == true, groups.contains(where: { $0 != .fhir }) else {
            return
        }
        let services: [(ClusterSettings.Name, RecordOwner)] = [
            (.epsBase, NHSService.eps), (.scrBase, NHSService.scr), (.nrlBase, NHSService.nrl),
            (.pdsBase, NHSService.pds),
        ]
        var hasService: Bool = false
        // Any base may have Patients whose ids are NHS numbers, so they alone do not show that PDS was used.
        for (name, owner) in services where name != .pdsBase || hasService {
            var bases: Set<String> = []
            for group in groups where !bases.contains(group.whole.name) {
                if try await hasRecords(of: owner, in: group) { bases.insert(group.whole.name) }
            }
            hasService = hasService || !bases.isEmpty
            guard let base = bases.first, !bases.contains(KeyspaceID.fhir.name) else { continue }
            guard bases.count == 1 else {
                workspace.warn(
                    "the backup does not state \(name.rawValue), and \(bases.sorted().joined(separator: " and ")) have records of \(owner.name); choose one with `spinectl settings set` before clients return"
                )
                continue
            }
            settings?.values[name] = base
            workspace.note(
                "\(name.rawValue) becomes \(base), which has the records of \(owner.name)")
        }
    }

    private func hasRecords(of owner: RecordOwner, in group: KeyspaceID) async throws -> Bool {
        // A Bundle is EPS's only through one of its Tasks.
        for prefix in owner.prefixes.filter({ $0 != "Bundle/" }).map({ Bytes($0.utf8) }) {
            let cursor = RowCursor(try rows(of: group, skippingThrough: prefix))
            while let row = try await cursor.nextKey() {
                if row.key.lexicographicallyPrecedes(prefix) { continue }
                guard row.key.starts(with: prefix) else { break }
                // A value that is not JSON is no service's record, and must not stop the restore.
                if let record = try row.record(), let name = ResourceKey(record.key),
                    let tree = (try? JSONParser.parse(record.value))?.object,
                    owner.claims(name.type, name.id, tree)
                {
                    return true
                }
            }
        }
        return false
    }
}
