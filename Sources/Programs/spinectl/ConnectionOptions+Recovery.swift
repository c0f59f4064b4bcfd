import BackupRepository
import Diagnosis
import OperatorTools
import RecoveryRepository
import SpineClient
import Surveys

extension ConnectionOptions: ClusterAccess {
    func client(keyspace: String, as credentials: SpineClient.Credentials?) throws -> SpineClient {
        var (endpoints, settings) = try resolve()
        if let credentials { settings.credentials = credentials }
        return try SpineClient(endpoints: endpoints, keyspace: keyspace, settings: settings)
    }

    func logIn(with credentials: SpineClient.Credentials) { Self.use(credentials) }

    func healthTasks() async throws -> [String] {
        let health = Report(
            try await survey().facts,
            skipping: Set(Check.allCases).subtracting([.quorum, .alarms, .keyspaces]))
        let critical: [String] = health.findings.filter { $0.severity == .critical }.map {
            "see `spinectl doctor`: \($0.summary)"
        }
        return critical
            + health.gaps.prefix(1).map {
                "run `spinectl doctor`, since a check was not made: \($0.reason)"
            }
    }
}

extension TrustOptions {
    /// Reads the identities before it asks for the location, which may need the cluster.
    func reader(at location: () async throws -> RepositoryLocation) async throws -> BackupReader {
        let identities = try identities()
        return BackupReader(
            try await location(), trust: try trust(), identities: identities, workspace: workspace)
    }
}
