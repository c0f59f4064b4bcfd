import RecordModel

/// The right that a denied request lacked. Its text names no key, because clients log it.
package enum MissingRight: Hashable, Sendable, CustomStringConvertible {
    case duty(Duty)
    case read(KeyspaceID)
    case write(KeyspaceID)
    case anyPermission(KeyspaceID)
    /// To write every key that is attached to a lease.
    case leaseKeys(KeyspaceID)
    /// To go round the record policy with the key-value API.
    case record(ServiceGrant.RecordRight)
    /// A user with the common name of the client certificate.
    case certificateUser
    /// A claim that an administrator has mapped to a role.
    case tokenRole
    /// A user of the cluster, in place of an identity provider's token.
    case clusterUser
    case approvalOfDeletion
    /// An approval, for a request that is too large to get one.
    case approvalOfLargeRequest(bytesMax: Int)
    /// The method itself may not do this, whoever calls it.
    case method

    package var description: String {
        switch self {
        case .duty(let duty):
            let roles = BuiltInRole.allCases.filter { $0 != .root && $0.duties.contains(duty) }
            let others: String = roles.map(\.rawValue).joined(separator: ", ")
            return "the user needs the role \(roles.isEmpty ? "" : others + " or ")root"
        case .read(let keyspace):
            return "the user needs read permission on the requested keys in keyspace \(keyspace)"
        case .write(let keyspace):
            return "the user needs write permission on the requested keys in keyspace \(keyspace)"
        case .anyPermission(let keyspace):
            return "the user needs read or write permission on some key in keyspace \(keyspace)"
        case .leaseKeys(let keyspace):
            return
                "the user needs write permission on all keys of the lease in keyspace \(keyspace)"
        case .record(let right):
            return
                "the record policy covers these keys; use the FHIR API, or a user with the role \(right.rawValue)"
        case .certificateUser:
            return "the client certificate's common name must be the name of an unlocked user"
        case .tokenRole:
            return "the token needs a claim that its issuer's records-roles maps to a role"
        case .clusterUser:
            return
                "on this port an identity provider's token works only for the keys of spine.v1.Records, and not in a FHIR base; use the FHIR API, or a user of the cluster"
        case .approvalOfDeletion:
            return
                "deleting every key needs a second person's approval; send it as a DeleteRange of its own"
        case .approvalOfLargeRequest(let bytesMax):
            return
                "the request needs a second person's approval, which covers at most \(bytesMax) bytes; send a smaller request"
        case .method:
            return "no role allows this operation through this method"
        }
    }
}
