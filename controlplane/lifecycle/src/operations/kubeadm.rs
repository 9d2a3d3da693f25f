use tokio::time::sleep;

use crate::{Error, FOLLOW_TIME, kubeadm::objects, master::MasterKeys, record::Record, refuse};

/// Lets `kubeadm join` add nodes.
pub async fn enable_kubeadm(keys: &MasterKeys) -> Result<Record, Error> {
    let allow = |record: &mut Record| {
        if record.settings.plan.imported.is_some() {
            return refuse("this cluster was imported from kubeadm, and already accepts `kubeadm join`");
        }
        record.kubelets.get_or_insert_default();
        Ok(())
    };
    let record = keys.store()?.update(allow).await?.record;
    objects::create(&keys.api()?, &record).await?;
    Ok(record)
}

pub async fn disable_kubeadm(keys: &MasterKeys) -> Result<(), Error> {
    let forbid = |record: &mut Record| {
        record.check_no_kubelets("the cluster has kubeadm nodes")?;
        record.kubelets = None;
        Ok(())
    };
    keys.store()?.update(forbid).await?;
    objects::delete_rights(&keys.api()?).await?;
    sleep(FOLLOW_TIME).await;
    Ok(())
}
