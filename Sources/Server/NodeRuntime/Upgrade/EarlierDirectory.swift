import Foundation
import RecordModel
import RecordStore

/// A data directory that a release before 0.6.0 ran last. It can be read without a change, so that a start can be
/// refused and that release can go on.
package struct EarlierDirectory {
    /// Names the last start by this release while the level is below 6 (docs/formats/data-directory.md). An earlier
    /// release ignores the file, and its start outdates it.
    static let fileName = "upgraded"

    package let level: ClusterLevel
    private let path: String
    private let encryption: EncryptionSettings?

    /// nil for any other directory, and for one whose data will not be served.
    package init?(_ configuration: NodeConfiguration) throws(ConfigurationError) {
        let path: String = configuration.dataDirectory
        guard try DataDirectory.readFile("\(path)/identity") != nil, !RejoinMark.exists(in: path),
            try DataDirectory.readFile("\(path)/removed") == nil
        else { return nil }
        let identity: DataDirectory.Identity = try DataDirectory.readIdentity(in: path)
        guard identity.isInitialized, identity.level < .six,
            try DataDirectory.readFile("\(path)/\(Self.fileName)")
                != DataDirectory.sealed(Self.body(identity))
        else { return nil }
        // These fail with the errors of any start.
        unlockAndClose(try DataDirectory.takeLock(path))
        _ = try DataKeys.unlock(
            in: path, configuration.encryption, isEncrypted: identity.isEncrypted)
        (level, self.path, encryption) = (identity.level, path, configuration.encryption)
    }

    static func noteStart(of identity: DataDirectory.Identity, in path: String)
        throws(ConfigurationError)
    {
        guard identity.level < .six else { return try DataDirectory.remove(fileName, in: path) }
        try DataDirectory.replace(fileName, in: path, with: body(identity))
    }

    private static func body(_ identity: DataDirectory.Identity) -> String {
        "version 1\ndirectory \(String(identity.directory, radix: 16))\nincarnation \(identity.incarnation)\n"
    }

    /// Reads those of the keyspaces that this member holds, with the writes that are only in the log.
    package func read<Value>(
        _ keyspaces: [KeyspaceID], _ body: (StoppedNode, [RecordReader]) throws -> Value
    ) throws -> Value {
        // Not in /tmp, which a container may lack, and where replayed records would leave the protected volume.
        let scratch: String = "\(path)/upgrade-check"
        let node: StoppedNode = try StoppedNode(
            path: path, scratch: scratch, encryption: encryption)
        let files: FileManager = .default
        if files.fileExists(atPath: scratch) { try files.removeItem(atPath: scratch) }
        try DataDirectory.makeDirectory(scratch)
        let result: Result<Value, any Error> = Result {
            try body(node, node.readers(of: node.keyspaces().filter(keyspaces.contains)))
        }
        node.close()
        try withExtendedLifetime(node) { try files.removeItem(atPath: scratch) }
        return try result.get()
    }
}
