import FHIRSearch
import Primitives
import RecordModel

/// Interprets the records of the directory of organisations. All bases of a process share one.
package protocol OrganisationSource: AnyObject, Sendable {
    /// Of the keys of all the directory's records.
    var keyPrefix: Bytes { get }
    /// The states of the lists in the records that `replicaHolds` was last given.
    var metric: MetricLine { get }

    /// For a report: the newest names that can be had without a long wait.
    func names(from reader: DirectoryReader) async -> any OrganisationNames

    /// The warnings about each of the resources that were written at `/fhir`, or an empty array if there are none.
    ///
    /// - Parameter owners: the services whose records are in the base.
    func warnings(
        about resources: [KeptResource], of owners: [RecordOwner], from reader: DirectoryReader
    ) async -> [[String]]

    /// Takes the records of this member's replica, and none when the replica has gone.
    func replicaHolds(_ records: [Record])
}

package protocol OrganisationNames: Sendable {
    func name(of code: String) -> String?

    /// An audit entry's `organisation` with names for its codes; nil if none of them has a name.
    func display(ofAudited organisation: String) -> String?
}
