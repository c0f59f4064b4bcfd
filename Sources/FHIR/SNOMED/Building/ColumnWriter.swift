import Primitives

/// Writes the columns that `ColumnReader` reads, each as narrow as its values allow.
struct ColumnWriter {
    private var bytes: [UInt8] = Release.magic

    init() { append([UInt64(Release.formatVersion)], width: 4) }

    mutating func column(_ values: [UInt64]) {
        let width: Int = Self.width(of: values.max() ?? 0)
        var palette: [UInt64] = []
        var indexes: [UInt64: UInt64] = [:]
        var codes: [UInt64] = []
        for row in values.indices where width > 1 {
            if row > 0, values[row] == values[row - 1] {
                codes.append(codes[row - 1])
            } else if let known = indexes[values[row]] {
                codes.append(known)
            } else if palette.count < ColumnReader.paletteCountMax {
                indexes[values[row]] = UInt64(palette.count)
                codes.append(UInt64(palette.count))
                palette.append(values[row])
            } else {
                break
            }
        }
        let codeWidth: Int = palette.count <= 256 ? 1 : 2
        if codes.count == values.count, palette.count * 8 < values.count * (width - codeWidth) {
            append([values.count, codeWidth, palette.count].map { UInt64($0) }, width: 4)
            append(palette, width: 8)
            append(codes, width: codeWidth)
        } else {
            append([UInt64(values.count), UInt64(width), 0], width: 4)
            append(values, width: width)
        }
    }

    mutating func column<Row>(_ rows: some Sequence<Row>, _ value: (Row) -> some BinaryInteger) {
        column(rows.map { UInt64(truncatingIfNeeded: value($0)) })
    }

    mutating func lists(_ lists: ListBuilder<some BinaryInteger>) {
        column(lists.starts) { $0 }
        column(lists.values) { $0 }
    }

    mutating func texts(_ texts: ListBuilder<UInt8>) {
        column(texts.starts) { $0 }
        append([UInt64(texts.values.count), 1, 0], width: 4)
        bytes += texts.values
    }

    mutating func states<Row>(_ rows: [Row], _ state: (Row) -> RowState) {
        column(rows) { state($0).isActive ? 1 : 0 }
        column(rows) { state($0).module }
        column(rows) { state($0).effectiveTime }
    }

    mutating func finish() -> [UInt8] {
        append([0], width: 4)
        append([UInt64(CRC32C.checksum(bytes))], width: 4)
        return bytes
    }

    private static func width(of value: UInt64) -> Int {
        max(1, (71 - value.leadingZeroBitCount) / 8)
    }

    private mutating func append(_ values: [UInt64], width: Int) {
        let start: Int = bytes.count
        bytes += repeatElement(0, count: values.count * width + 8)
        bytes.withUnsafeMutableBytes { bytes in
            for row in values.indices {
                let at: Int = start + row * width
                bytes.storeBytes(of: values[row].littleEndian, toByteOffset: at, as: UInt64.self)
            }
        }
        bytes.removeLast(8)
    }
}

/// Lists that are stored end to end, as `Lists` and `Texts` read them.
struct ListBuilder<Value> {
    var starts: [Int] = [0]
    var values: [Value] = []

    var count: Int { starts.count - 1 }

    subscript(index: Int) -> ArraySlice<Value> { values[starts[index]..<starts[index + 1]] }

    mutating func append(_ list: some Sequence<Value>) {
        values += list
        endList()
    }

    mutating func endList() { starts.append(values.count) }
}

extension ListBuilder {
    init(_ lists: some Sequence<some Sequence<Value>>) {
        for list in lists { append(list) }
    }

    /// Puts each row's value into the list that its key names, in order. This is a counting sort.
    init<Row>(count: Int, grouping rows: [Row], key: (Row) -> Int, value: (Row) -> Value) {
        starts = [Int](repeating: 0, count: count + 1)
        for row in rows { starts[key(row) + 1] += 1 }
        for index in 0..<count { starts[index + 1] += starts[index] }
        guard let first = rows.first else { return }
        values = [Value](repeating: value(first), count: rows.count)
        var next: [Int] = starts
        for row in rows {
            values[next[key(row)]] = value(row)
            next[key(row)] += 1
        }
    }
}

/// Numbers byte strings in the order in which they are first seen.
struct Interner {
    private(set) var texts: [[UInt8]] = []
    private var indexes: [[UInt8]: Int] = [:]
    private var key: [UInt8] = []

    mutating func index(of text: some Sequence<UInt8>) -> Int {
        key.removeAll(keepingCapacity: true)
        key += text
        if let known = indexes[key] { return known }
        let copy: [UInt8] = key.withUnsafeBufferPointer { Array($0) }
        indexes[copy] = texts.count
        texts.append(copy)
        return texts.count - 1
    }

    /// Orders the texts whose weight is not 0, the heaviest first and then by their bytes. The
    /// order therefore does not depend on that of the input.
    func ranked(by weights: [Int]) -> (order: [Int], ranks: [Int]) {
        let order: [Int] = texts.indices.filter { weights[$0] > 0 }.sorted {
            weights[$0] == weights[$1]
                ? texts[$0].lexicographicallyPrecedes(texts[$1]) : weights[$0] > weights[$1]
        }
        var ranks = [Int](repeating: 0, count: texts.count)
        for (rank, index) in order.enumerated() { ranks[index] = rank }
        return (order, ranks)
    }
}
