import TextFiles
import AccessModel
import ArgumentParser
import FHIRTools
import NHSRecords
import SpineClient
import SwiftProtobuf
import WireProtocol

/// Where `audit search` finds the names of organisations.
struct OrganisationNameOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            "Name organisations from this ODS file instead of the cluster's directory. Repeatable.",
            valueName: "file"))
    var directory: [String] = []
    @OptionGroup var encoding: EncodingOption

    /// By ODS code; nil without the option.
    func fromFiles() throws -> [String: String]? {
        guard !directory.isEmpty else { return nil }
        var names: [String: String] = [:]
        for path in directory {
            names.merge(
                try DirectoryFile(path: path, encoding: encoding.value).content.organisations
                    .mapValues(\.name)
            ) {
                $1
            }
        }
        return names
    }

    /// If the cluster gives no names, the rows keep their codes alone.
    func naming(_ rows: [AuditRow], given: [String: String]?, _ source: AuditSource) async
        -> [AuditRow]
    {
        let codes = Set(rows.compactMap(\.organisation).flatMap(OrganisationDirectory.words)).filter
        { ServiceGrant.isOrganisation($0) }
        var names = given ?? [:]
        if given == nil, source.repository == nil, !codes.isEmpty {
            let request = Spine_V1_FindPatientsRequest.with {
                // No base has this name, so no patient is looked up.
                ($0.organisations, $0.base) = (codes.sorted(), "-")
            }
            do {
                names = try await source.access.connection.run(keyspace: "default") {
                    try await $0.findPatients(request).organisationNames
                }
            } catch {
                complain("warning: the names of organisations could not be looked up")
            }
        }
        return rows.map { row in
            var named = row
            named.organisationName = OrganisationDirectory.naming(row.organisation ?? "") {
                names[$0]
            }
            return named
        }
    }
}
