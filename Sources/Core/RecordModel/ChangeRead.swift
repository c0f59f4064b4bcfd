import Primitives

/// A piece of what was changed, for those who follow a keyspace.
package struct ChangeRead: Hashable, Sendable {
    package var from: VersionPosition
    package var range: KeyRange
    package var parts: RecordParts
    /// Bytes of the piece, as `Record.answerBytes` counts them; one change is given, however large.
    package var bytesMax = 1 << 20
    /// Changes looked at, of whatever key.
    package var rowsMax = 10_000
    /// True if the client named `from`, rather than reaching it by reading. Such a read is refused
    /// if a restore has skipped the revision.
    package var isClientPosition = false

    package init(from: VersionPosition, range: KeyRange, parts: RecordParts) {
        self.from = from
        self.range = range
        self.parts = parts
    }
}

package struct ChangePage: Hashable, Sendable {
    /// In the order in which they were made.
    package var changes: [RecordVersion] = []
    /// Where the next piece begins. All changes of the range before it are told.
    package var next: VersionPosition

    package init(changes: [RecordVersion] = [], next: VersionPosition) {
        self.changes = changes
        self.next = next
    }
}
