import FHIRSearch
import RPC

/// One FHIR base on a member that has a replica of its keyspace (docs/reference/fhir-bases.md).
package struct FHIRBase: Sendable {
    package static let builtInName = "fhir"

    /// The keyspace's name, which is also the first segment of the base's paths.
    package let name: String
    let records: any RecordService
    let gatekeeper: (any FHIRGatekeeper)?
    package let caches: FHIRCaches
    /// As in `FHIRServerSettings`. Every member serves a partitioned base, with or without replicas.
    package var partitioned: PartitionedBase?
    package var partition: Int?

    package init(
        name: String, records: any RecordService, gatekeeper: (any FHIRGatekeeper)?,
        caches: FHIRCaches
    ) {
        self.name = name
        self.records = records
        self.gatekeeper = gatekeeper
        self.caches = caches
    }

    /// The ids under which the audit log records the patient with this NHS number. The lookup itself is not audited.
    package func patients(
        numbered number: String, in records: any RecordService, _ common: FHIRServerSettings
    )
        async -> Result<[String], FHIRDenial>
    {
        var clues = PatientClues()
        clues.add(nhsNumber: number)
        do {
            let found = try await FHIRService(
                records: records, settings: common.of(self), newID: { "" }
            )
            .withView { [clues] in try $0.patientRecords.patients(from: clues) }
            return found.omission.map { .failure(FHIRDenial(.unavailable, $0)) }
                ?? .success(found.ids)
        } catch {
            return .failure(FHIRDenial(.unavailable, error.diagnostics))
        }
    }
}

/// Finds the members that serve a base.
package protocol FHIRBaseDirectory: Sendable {
    /// - Parameters:
    ///   - name: from the request's path, unchecked.
    ///   - confirming: a location other than `here` must be up to date, because an earlier one may have been stale.
    func locate(_ name: String, confirming: Bool) async -> FHIRBaseLocation
}

package enum FHIRBaseLocation: Sendable {
    case here(FHIRBase)
    /// Connections to the members that have a replica, in the order in which to try them.
    case elsewhere([RPCClient])
    case unknown
    case unavailable(reason: String)
}

extension FHIRServerSettings {
    /// The settings of one base, from those of the built-in base.
    package func of(_ base: FHIRBase) -> FHIRServerSettings {
        var settings = self
        (settings.mount, settings.gatekeeper, settings.caches) = (
            base.name, base.gatekeeper, base.caches
        )
        (settings.partitioned, settings.partition) = (base.partitioned, base.partition)
        if base.name != FHIRBase.builtInName {
            settings.baseURL = baseURL.map { "\(BaseURL.root(of: $0))/\(base.name)" }
        }
        settings.facades = facades.filter { $0.base == base.name }
        return settings
    }

    /// The base that the path names, or the one that its facade is bound to.
    func baseName(of head: RequestHead) -> String {
        facades.first { head.isUnder($0.mount) }?.base ?? head.baseName
    }
}
