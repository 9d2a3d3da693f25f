use clap::Args;
use keelstone_controllers::load_balancer::{LoadBalancerConfig, Range};

/// The flags for Services of type LoadBalancer.
#[derive(Args, Clone)]
pub struct LoadBalancerArguments {
    /// The address pool for Services of type LoadBalancer, on the nodes' network:
    /// 192.0.2.0/28,192.0.2.40-192.0.2.50,fd00::/120. Without it, another controller must assign addresses.
    #[arg(long, value_delimiter = ',')]
    load_balancer_range: Vec<Range>,
    /// Serves Services with this `loadBalancerClass` [default: Services without a class].
    #[arg(long)]
    load_balancer_class: Option<String>,
}

impl LoadBalancerArguments {
    pub fn config(&self) -> LoadBalancerConfig {
        LoadBalancerConfig { ranges: self.load_balancer_range.clone(), class: self.load_balancer_class.clone() }
    }
}
