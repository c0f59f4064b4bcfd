/// One metric in Prometheus's text exposition format 0.0.4.
package struct MetricLine: Sendable {
    /// Observations of a histogram.
    package struct Distribution: Sendable {
        var labels: String
        var counts: [Int]
        var sum: Double

        /// - Parameter counts: for each bound, not cumulative, then the count above the last bound.
        package init(labels: String = "", counts: [Int], sum: Double) {
            (self.labels, self.counts, self.sum) = (labels, counts, sum)
        }
    }

    package var name: String
    package var help: String
    package var type: String
    /// Labels as they stand between braces, without them; empty for none.
    package var samples: [(labels: String, value: String)]
    private var bounds: [Double] = []
    private var distributions: [Distribution] = []

    package init(
        name: String, help: String, type: String, samples: [(labels: String, value: String)]
    ) {
        (self.name, self.help, self.type, self.samples) = (name, help, type, samples)
    }

    package static func gauge(_ name: String, _ help: String, _ value: some BinaryInteger) -> Self {
        MetricLine(name: name, help: help, type: "gauge", samples: [("", "\(value)")])
    }

    package static func gauge(_ name: String, _ help: String, _ isSet: Bool) -> Self {
        gauge(name, help, isSet ? 1 : 0)
    }

    package static func counter(_ name: String, _ help: String, _ value: some BinaryInteger) -> Self
    {
        MetricLine(name: name, help: help, type: "counter", samples: [("", "\(value)")])
    }

    package static func histogram(
        _ name: String, _ help: String, bounds: [Double], _ distributions: [Distribution]
    ) -> Self {
        var line = MetricLine(name: name, help: help, type: "histogram", samples: [])
        (line.bounds, line.distributions) = (bounds, distributions)
        return line
    }

    package static func text(_ lines: [MetricLine]) -> String {
        lines.reduce(into: "") { $1.write(into: &$0) }
    }

    package func write(into text: inout String) {
        func add(_ suffix: String, _ labels: String..., value: String) {
            let labels = labels.filter { !$0.isEmpty }.joined(separator: ",")
            text += "\(name)\(suffix)\(labels.isEmpty ? "" : "{\(labels)}") \(value)\n"
        }
        text += "# HELP \(name) \(help)\n# TYPE \(name) \(type)\n"
        for sample in samples { add("", sample.labels, value: sample.value) }
        for distribution in distributions {
            var total = 0
            for (bound, count) in zip(bounds.map { "\($0)" } + ["+Inf"], distribution.counts) {
                total += count
                add("_bucket", distribution.labels, "le=\"\(bound)\"", value: "\(total)")
            }
            add("_sum", distribution.labels, value: "\(distribution.sum)")
            add("_count", distribution.labels, value: "\(total)")
        }
    }
}
