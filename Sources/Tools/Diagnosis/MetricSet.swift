/// One scrape, in Prometheus's text format 0.0.4.
package struct MetricSet: Hashable, Sendable {
    package struct Sample: Hashable, Sendable {
        package var labels: [String: String]
        package var value: Double
    }

    package private(set) var samples: [String: [Sample]] = [:]

    /// Samples that are not finite are left out, so a rule treats them as missing.
    package init(parsing text: String) throws(Unavailable) {
        let lines = Array(text.utf8).split(separator: 0x0A, omittingEmptySubsequences: false)
        for (index, bytes) in lines.enumerated() {
            var line = bytes.drop(while: Self.isBlank)
            guard let first = line.first, first != UInt8(ascii: "#") else { continue }
            let name = Self.take(&line) { !Self.isBlank($0) && $0 != UInt8(ascii: "{") }
            guard !name.isEmpty, let labels = Self.labels(&line),
                let word = line.split(whereSeparator: Self.isBlank).first,
                let value = Double(String(decoding: word, as: UTF8.self))
            else { throw Unavailable("line \(index + 1) of /metrics is malformed") }
            guard value.isFinite else { continue }
            samples[name, default: []].append(Sample(labels: labels, value: value))
        }
    }

    package subscript(name: String) -> [Sample] { samples[name] ?? [] }

    /// The first sample that has these labels.
    package func value(_ name: String, _ labels: [String: String] = [:]) -> Double? {
        self[name].first { sample in labels.allSatisfy { sample.labels[$0.key] == $0.value } }?
            .value
    }

    /// The values of one label in the samples above zero.
    func raised(_ name: String, by label: String) -> [String] {
        self[name].filter { $0.value > 0 }.compactMap { $0.labels[label] }
    }

    private static func isBlank(_ byte: UInt8) -> Bool {
        byte == 0x20 || byte == 0x09 || byte == 0x0D
    }

    private static func take(_ line: inout ArraySlice<UInt8>, while isPart: (UInt8) -> Bool)
        -> String
    {
        let part = line.prefix(while: isPart)
        line = line.dropFirst(part.count)
        return String(decoding: part, as: UTF8.self)
    }

    /// - Returns: nil if they are malformed.
    private static func labels(_ line: inout ArraySlice<UInt8>) -> [String: String]? {
        guard line.first == UInt8(ascii: "{") else { return [:] }
        line = line.dropFirst()
        var labels: [String: String] = [:]
        while true {
            line = line.drop { isBlank($0) || $0 == UInt8(ascii: ",") }
            if line.first == UInt8(ascii: "}") {
                line = line.dropFirst()
                return labels
            }
            let name = take(&line) { $0 != UInt8(ascii: "=") }
            guard line.starts(with: "=\"".utf8) else { return nil }
            line = line.dropFirst(2)
            var value: [UInt8] = []
            while true {
                guard let byte = line.popFirst() else { return nil }
                if byte == UInt8(ascii: "\"") { break }
                if byte == UInt8(ascii: "\\"), let escaped = line.popFirst() {
                    value.append(escaped == UInt8(ascii: "n") ? 0x0A : escaped)
                } else {
                    value.append(byte)
                }
            }
            labels[name] = String(decoding: value, as: UTF8.self)
        }
    }
}
