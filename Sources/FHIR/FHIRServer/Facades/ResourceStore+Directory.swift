import FHIRDatabase
import NHSRecords

/// The directory of organisations, as `Database` has it.
extension ResourceStore {
    package func directory() async throws(FHIRFailure) -> DirectoryCopy {
        try await service.db.directory()
    }

    package func findings(of uses: [OrganisationUse]) async -> [OrganisationUse.Finding] {
        await service.db.findings(of: uses)
    }

    package func unconfirmedFindings(of uses: [OrganisationUse]) -> [OrganisationUse.Finding] {
        service.db.unconfirmedFindings(of: uses)
    }
}
