import ArgumentParser
import FHIRTools
import RecordModel

/// Chooses one of a cluster's FHIR bases (docs/reference/fhir-bases.md).
struct FHIRBaseOptions: ParsableArguments {
    @Option(
        help:
            "The keyspace of the FHIR base: fhir or fhir-NAME. (default: as in the URL, or else fhir)"
    )
    var base: String?

    func validate() throws {
        guard let base, KeyspaceID(name: base)?.isFHIR != true else { return }
        throw ValidationError("--base is fhir, or the name of a keyspace such as fhir-eps")
    }

    func servers(_ connection: FHIRConnectionOptions) throws -> Servers {
        let servers = try connection.servers()
        return try base.map { try servers.beside("/\($0)") } ?? servers
    }
}
