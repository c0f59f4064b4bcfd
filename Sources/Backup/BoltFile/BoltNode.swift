import Primitives

/// One node of a bucket's tree while it is filled: a leaf with keys and values, or a branch with the
/// first keys and the page numbers of its children.
struct BoltNode: Sendable {
    struct Element: Sendable {
        var key: Bytes
        /// Empty in a branch, and wherever sizes alone are asked for.
        var value: Bytes = []
        var valueBytes = 0
        /// Of a branch: the child's first page.
        var child: UInt64 = 0
        /// Of the leaves at the top: the value is a bucket.
        var isBucket = false
    }

    static let pageBytes = 4096
    static let headerBytes = 16
    /// Of what stands for each element before the keys and values, in leaves and branches alike.
    private static let elementBytes = 16
    private static let branchFlag: UInt16 = 0x01
    static let leafFlag: UInt16 = 0x02
    private static let bucketFlag: UInt32 = 0x01

    let isLeaf: Bool
    private(set) var elements: [Element] = []
    private var bytes = headerBytes

    init(isLeaf: Bool) { self.isLeaf = isLeaf }

    /// A node of one large element takes pages that follow each other.
    var pages: Int { (bytes + Self.pageBytes - 1) / Self.pageBytes }

    var firstKey: Bytes {
        guard let first = elements.first else { preconditionFailure("the first key of no element") }
        return first.key
    }

    func hasRoom(for element: Element) -> Bool {
        bytes + Self.size(of: element) <= Self.pageBytes
    }

    mutating func append(_ element: Element) {
        elements.append(element)
        bytes += Self.size(of: element)
    }

    mutating func removeLast() -> Element {
        let element = elements.removeLast()
        bytes -= Self.size(of: element)
        return element
    }

    private static func size(of element: Element) -> Int {
        elementBytes + element.key.count + element.valueBytes
    }

    /// All pages of the node.
    func write(as id: UInt64, into writer: inout ByteWriter) {
        Self.writeHeader(
            id, isLeaf ? Self.leafFlag : Self.branchFlag, count: elements.count, pages: pages,
            into: &writer)
        // Places are counted from the beginning of the element's own entry.
        var place = elements.count * Self.elementBytes
        for element in elements {
            precondition(
                element.value.count == element.valueBytes,
                "a value of \(element.valueBytes) bytes was announced, \(element.value.count) came")
            if isLeaf {
                writer.write(element.isBucket ? Self.bucketFlag : 0)
                writer.write(UInt32(place))
                writer.write(UInt32(element.key.count))
                writer.write(UInt32(element.valueBytes))
            } else {
                writer.write(UInt32(place))
                writer.write(UInt32(element.key.count))
                writer.write(element.child)
            }
            place += element.key.count + element.valueBytes - Self.elementBytes
        }
        for element in elements {
            writer.writeRaw(element.key)
            writer.writeRaw(element.value)
        }
        Self.fillPage(&writer)
    }

    /// Zeroes up to the end of a page. What is written before begins at the beginning of one.
    static func fillPage(_ writer: inout ByteWriter) {
        writer.writeRaw(zeroes[..<(-writer.count & (pageBytes - 1))])
    }

    private static let zeroes = Bytes(repeating: 0, count: pageBytes)

    static func writeHeader(
        _ id: UInt64, _ flag: UInt16, count: Int, pages: Int = 1, into writer: inout ByteWriter
    ) {
        writer.write(id)
        writer.write(flag)
        writer.write(UInt16(count))
        writer.write(UInt32(pages - 1))
    }
}
