import FHIRSearch
import RecordModel

/// In release 0.5.0, the checkpoint of a plain base's file is that of its `ExportCursor`, which has a seal of its own.
extension ExportFile {
    /// nil unless a member of that release may get the checkpoint.
    static func earlierCheckpoint(_ ofCursor: String, _ db: Database) -> String? {
        db.hasWholeViews && db.clusterLevel < .six ? ofCursor : nil
    }

    /// The text that a checkpoint of today would seal; empty if this cannot be an earlier one.
    static func place(ofEarlier checkpoint: String, _ db: Database) -> String {
        db.hasWholeViews && !checkpoint.isEmpty ? "\(PartitionLayout.first).\(checkpoint)" : ""
    }
}
